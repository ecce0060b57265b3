// Package check tests the manifests of deploy/kubernetes without a Kubernetes cluster. It validates
// them against the API schema, and runs their pods as Docker containers.
//
//	manifests_test.go  the output of Kustomize, and the schema
//	rollout_test.go    rollout.sh, with kubectl and a simulated API server
//	pods_test.go       the parts of a kubelet and of cluster DNS that a pod needs
//	dns_test.go        the resolver behind it
//	api_test.go        the API requests that a pod sends
//	tls_test.go        the Secrets of the tls component, and the scenario that uses them
//	story_test.go      the life cycle of a cluster
//
// The container tests require a Docker Engine and an image named by NSQRAFT_IMAGE.
// deploy/test.sh builds the image and runs them.
package check
