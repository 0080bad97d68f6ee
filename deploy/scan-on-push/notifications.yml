# Add this section to the configuration of every node.
notifications:
  endpoints:
    - name: scanner
      url: http://127.0.0.1:8090/
      # Must equal WEBHOOK_SECRET. Generate one with `openssl rand -hex 32`.
      secret: change-me
      # The receiver responds when the scan has finished.
      timeout: 15m
      threshold: 3
      backoff: 1m
      ignore:
        actions: [pull, mount, delete]
        mediatypes: [application/octet-stream]
