# Validate changes with: roadstead config check /etc/roadstead/config.yml
version: 0.1
storage:
  filesystem:
    rootdirectory: /var/lib/roadstead
  delete:
    enabled: true
gc:
  # Keeps a daily backup complete, with a day to spare.
  backupretention: 48h
http:
  # Configure http.tls and auth before listening on other addresses.
  addr: 127.0.0.1:5000
  debug:
    addr: 127.0.0.1:5001
    prometheus:
      enabled: true
# For a Prometheus on another host. This port has no authentication.
#metrics:
#  addr: :5002
