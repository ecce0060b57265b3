# /etc/prometheus/prometheus.yml: the metrics and alerts of a secured cluster.
# File names are relative to this file. prometheus.pem needs the role viewer.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["localhost:9093"]

# The alerts select the jobs by these names.
scrape_configs:
  - job_name: nsqlookupd
    scheme: https
    tls_config: {ca_file: ca.pem, cert_file: prometheus.pem, key_file: prometheus.key}
    static_configs:
      - targets: ["lookup1.example.com:4161", "lookup2.example.com:4161", "lookup3.example.com:4161"]
  - job_name: nsqd
    scheme: https
    tls_config: {ca_file: ca.pem, cert_file: prometheus.pem, key_file: prometheus.key}
    static_configs:
      - targets: ["queue1.example.com:4152", "queue2.example.com:4152", "queue3.example.com:4152"]
