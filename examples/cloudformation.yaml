# Three etcd nodes in an Auto Scaling group, without a supervisor. A stack update replaces them one at a time.
# The AMI needs cfn-signal, and etcd and etcd-bootstrap as docs/guides/install.md installs them.
AWSTemplateFormatVersion: "2010-09-09"
Description: Three-node etcd cluster that bootstraps itself and replaces terminated members

Parameters:
  Image:
    Type: AWS::EC2::Image::Id
  Type:
    Type: String
    Default: t3.small
  Vpc:
    Type: AWS::EC2::VPC::Id
  Subnets:
    Type: List<AWS::EC2::Subnet::Id>
    Description: >-
      Three subnets in different availability zones. Without public addresses, the nodes need a NAT gateway, or VPC
      endpoints for EC2, Auto Scaling and CloudFormation.
  Token:
    Type: String
    Default: etcd-cluster
    Description: The policy's etcd.token. Give each cluster its own.
    AllowedPattern: "[A-Za-z0-9._-]+"
    ConstraintDescription: must consist of letters, digits, dots, underscores and hyphens

Resources:
  # Permissions for discovery. None of these actions supports resource-level restrictions.
  Role:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - { Effect: Allow, Action: "sts:AssumeRole", Principal: { Service: ec2.amazonaws.com } }
      Policies:
        - PolicyName: discovery
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action:
                  - "ec2:DescribeInstances"
                  - "autoscaling:DescribeAutoScalingGroups"
                  - "autoscaling:DescribeAutoScalingInstances"
                Resource: "*"
  Profile:
    Type: AWS::IAM::InstanceProfile
    Properties:
      Roles: [!Ref Role]

  # Attach Clients to everything that may connect to etcd. Only the nodes can reach the peer port.
  Clients:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: clients of etcd
      VpcId: !Ref Vpc
  Nodes:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: nodes of etcd
      VpcId: !Ref Vpc
      SecurityGroupIngress:
        - { IpProtocol: tcp, FromPort: 2379, ToPort: 2379, SourceSecurityGroupId: !Ref Clients }
  Peers:
    Type: AWS::EC2::SecurityGroupIngress
    Properties:
      GroupId: !Ref Nodes
      SourceSecurityGroupId: !Ref Nodes
      IpProtocol: tcp
      FromPort: 2379
      ToPort: 2380

  Template:
    Type: AWS::EC2::LaunchTemplate
    Properties:
      LaunchTemplateData:
        ImageId: !Ref Image
        InstanceType: !Ref Type
        IamInstanceProfile: { Arn: !GetAtt Profile.Arn }
        SecurityGroupIds: [!Ref Nodes]
        MetadataOptions: { HttpTokens: required, HttpPutResponseHopLimit: 1 }
        UserData:
          Fn::Base64: !Sub |
            #!/bin/bash
            cat >/etc/etcd-bootstrap.lua <<'END'
            return {
            	discover = aws.asg(),
            	etcd     = { token = "${Token}" },
            	finish   = true,
            	timeout  = 600,
            }
            END
            # The distribution's unit may be running, or masked by a link to /dev/null.
            systemctl stop etcd 2>/dev/null
            systemctl unmask etcd
            cat >/etc/systemd/system/etcd.service <<'END'
            [Unit]
            Description=etcd
            Wants=network-online.target
            After=network-online.target

            [Service]
            Type=notify
            User=etcd
            SyslogIdentifier=etcd
            StateDirectory=etcd etcd.state
            StateDirectoryMode=0700
            RuntimeDirectory=etcd
            EnvironmentFile=-/run/etcd/etcd.env
            ExecStartPre=/usr/bin/env etcd-bootstrap run --no-exec --output /run/etcd/etcd.env /etc/etcd-bootstrap.lua
            ExecStartPre=/usr/bin/test -s /run/etcd/etcd.env
            ExecStart=/usr/bin/env PATH=/usr/bin:/usr/local/bin etcd
            ExecStartPost=/usr/bin/env etcd-bootstrap finish /etc/etcd-bootstrap.lua
            TimeoutStartSec=0
            OOMPolicy=continue
            Restart=on-failure
            RestartSec=5
            LimitNOFILE=65536

            [Install]
            WantedBy=multi-user.target
            END
            systemctl daemon-reload
            systemctl enable --now etcd
            cfn-signal --exit-code $? --stack ${AWS::StackName} --resource Group --region ${AWS::Region}

  # Terminate before launching, so that each new node replaces its predecessor's member. Launching first would
  # leave the last old node as a dead member. A node signals once it is a voter.
  Group:
    Type: AWS::AutoScaling::AutoScalingGroup
    CreationPolicy:
      ResourceSignal: { Count: 3, Timeout: PT15M }
    UpdatePolicy:
      AutoScalingRollingUpdate:
        MinInstancesInService: 2
        MaxBatchSize: 1
        WaitOnResourceSignals: true
        PauseTime: PT15M
        SuspendProcesses: [HealthCheck, ReplaceUnhealthy, AZRebalance, AlarmNotification, ScheduledActions]
    Properties:
      MinSize: "3"
      MaxSize: "3"
      DesiredCapacity: "3"
      VPCZoneIdentifier: !Ref Subnets
      LaunchTemplate:
        LaunchTemplateId: !Ref Template
        Version: !GetAtt Template.LatestVersionNumber
      Tags:
        - { Key: Name, Value: !Ref "AWS::StackName", PropagateAtLaunch: true }

Outputs:
  Group:
    Value: !Ref Group
  Role:
    Value: !Ref Role
  Clients:
    Value: !Ref Clients
