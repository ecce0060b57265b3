apiVersion: v2
name: nsqraft
description: NSQ with a Raft cluster of nsqlookupds, message replication and queue policies
type: application
version: 0.6.0
kubeVersion: ">=1.30.0-0"
