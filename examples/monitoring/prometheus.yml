# Replace n1 by a manager that runs with --https :7443, or better by a name for several. Put two files beside this one:
#   isonomia api-token create prometheus --role metrics > token
#   isonomia ca --workers > ca.pem
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rules.yml

scrape_configs:
  - job_name: isonomia
    scheme: https
    authorization: &token
      type: Bearer # the discovery of Prometheus 2.42 has no default
      credentials_file: token
    tls_config: &ca
      ca_file: ca.pem
    http_sd_configs:
      - url: https://n1:7443/v1/discovery/nodes
        refresh_interval: 15s
        authorization: *token
        tls_config: *ca

  # The services' own metrics. The agents fetch them, so closed ports work too, and no service sees the token.
  - job_name: services
    scheme: https
    authorization: *token
    tls_config: *ca
    http_sd_configs:
      - url: https://n1:7443/v1/discovery/services?agents=1
        refresh_interval: 15s
        authorization: *token
        tls_config: *ca
