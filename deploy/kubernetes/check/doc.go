// Package check tests the manifests of deploy/kubernetes without a Kubernetes cluster. It validates
// them against the API schema, and runs their pods as Docker containers.
//
// The tests build the manifests with Kustomize, and simulate the parts of Kubernetes that they
// depend on: the kubelet's probes and hooks, cluster DNS, volumes, Secrets and a few routes of the
// API server. rollout.sh runs with the real kubectl against a simulated API server.
//
// The container tests require a Docker Engine and an image named by NSQRAFT_IMAGE.
// deploy/test.sh builds the image and runs them.
package check
