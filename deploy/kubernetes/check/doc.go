// Package check tests the Kustomize files of deploy/kubernetes and the chart in deploy/helm without a
// Kubernetes cluster. It validates the manifests against the API schema, compares the two forms, and
// runs their pods as processes on loopback addresses and as Docker containers.
//
// The tests render the chart with tools/helm. They simulate the parts of Kubernetes that the manifests
// depend on: the kubelet's probes and hooks, cluster DNS, volumes, Secrets and a few routes of the
// API server. rollout.sh runs with the real kubectl against a simulated API server.
//
// The container tests, named TestPods, require a Docker Engine and an image named by NSQRAFT_IMAGE.
// deploy/test.sh builds the image and runs them.
package check
