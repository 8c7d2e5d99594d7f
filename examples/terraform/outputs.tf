output "autoscaling_group" {
  description = "Name of the Auto Scaling group."
  value       = aws_autoscaling_group.nodes.name
}

output "client_security_group" {
  description = "Attach this security group to everything that may connect to etcd."
  value       = aws_security_group.clients.id
}

output "backup_bucket" {
  description = "Bucket that holds the backups."
  value       = aws_s3_bucket.backups.bucket
}

output "node_role" {
  description = "IAM role of the nodes, for attaching further policies."
  value       = aws_iam_role.node.name
}
