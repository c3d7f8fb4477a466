# An example Prometheus configuration. The rules and the dashboard work at any scrape interval up to the default of 1m.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  # The job name must start with "quorate". Scrape every node directly, not through a load balancer.
  - job_name: quorate
    # If the nodes use TLS, each target must be a name or an address in its node's certificate:
    # scheme: https
    # tls_config: { ca_file: ca.pem }
    static_configs:
      - targets: ["10.0.0.1:7777", "10.0.0.2:7777", "10.0.0.3:7777"]
        labels: { cluster: main }
