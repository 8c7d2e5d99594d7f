variable "name" {
  description = "Name of the Auto Scaling group, and prefix of the other resources."
  type        = string
  default     = "etcd"
}

variable "ami" {
  description = "Image with etcd and the etcd-bootstrap package, unless install_commands installs them."
  type        = string
}

variable "vpc_id" {
  description = "VPC of the subnets."
  type        = string
}

variable "subnet_ids" {
  description = "One subnet per availability zone. The nodes must reach the EC2, Auto Scaling and S3 APIs."
  type        = list(string)
}

variable "size" {
  description = "Number of etcd members."
  type        = number
  default     = 3

  validation {
    condition     = contains([1, 3, 5, 7], var.size)
    error_message = "The size must be 1, 3, 5 or 7."
  }
}

variable "instance_type" {
  description = "EC2 instance type of the nodes."
  type        = string
  default     = "t3.small"
}

variable "token" {
  description = "The policy's etcd.token, unless extra_policy sets that. Give each cluster its own."
  type        = string
  default     = "etcd-cluster"

  validation {
    condition     = can(regex("^[A-Za-z0-9._-]+$", var.token))
    error_message = "The token must consist of letters, digits, dots, underscores and hyphens."
  }
}

variable "install_commands" {
  description = "Shell commands that run on first boot, before the service starts."
  type        = list(string)
  default     = []
}

variable "extra_policy" {
  description = "Further policy keys as Lua source, such as etcd = { tls = { ... } }. A keep table must repeat resize = true. User data is no place for secrets."
  type        = string
  default     = ""
}
