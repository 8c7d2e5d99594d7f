module etcd-bootstrap/tools/go/readers

go 1.27

tool etcd-bootstrap/tools/go/readers

require (
	github.com/containers/podman/v5 v5.8.2
	github.com/docker/cli v29.10.2+incompatible
	sigs.k8s.io/yaml v1.6.0
)

require (
	go.yaml.in/yaml/v2 v2.4.2 // indirect
	gotest.tools/v3 v3.5.2 // indirect
)
