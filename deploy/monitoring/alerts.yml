# Scrape each cluster as one job with "roadstead" in its name. See docs/guides/monitoring.md.
groups:
  - name: roadstead
    rules:
      - alert: RoadsteadNodeDown
        expr: up{job=~".*roadstead.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape a node.
          runbook_url: docs/runbook.md#roadsteadnodedown

      - alert: RoadsteadDown
        # Pods that cannot be scheduled are not targets, so their `up` series disappear.
        expr: |
          max by (job) (up{job=~".*roadstead.*"}) == 0
            or (max by (job) (last_over_time(up{job=~".*roadstead.*"}[1d])) unless on (job) up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape any node.
          runbook_url: docs/runbook.md#roadsteaddown

      - alert: RoadsteadNoLeader
        expr: max by (job) (roadstead_raft_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader; pushes and pulls by tag fail.
          runbook_url: docs/runbook.md#roadsteadnoleader

      - alert: RoadsteadQuorumLost
        expr: |
          min by (job) (
            sum by (job, instance) (1 - roadstead_raft_peer_reachable)
              / max by (job, instance) (roadstead_raft_voters)
          ) >= 0.5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The leader cannot reach a majority of the cluster.
          runbook_url: docs/runbook.md#roadsteadquorumlost

      - alert: RoadsteadPeerUnreachable
        expr: max by (job, peer) (roadstead_raft_peer_reachable) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader cannot reach a member.
          runbook_url: docs/runbook.md#roadsteadpeerunreachable

      - alert: RoadsteadFrequentLeaderChanges
        expr: max by (job) (increase(roadstead_raft_leader_changes_total[15m])) > 6
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader changed more than 6 times in 15 minutes.
          runbook_url: docs/runbook.md#roadsteadfrequentleaderchanges

      - alert: RoadsteadApplyLag
        expr: roadstead_raft_apply_lag_entries > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node has more than 1000 committed entries left to apply.
          runbook_url: docs/runbook.md#roadsteadapplylag

      - alert: RoadsteadSlowFsync
        expr: histogram_quantile(0.99, rate(roadstead_raft_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of Raft log fsync latency exceeds 250 ms.
          runbook_url: docs/runbook.md#roadsteadslowfsync

      - alert: RoadsteadSlowProposals
        expr: histogram_quantile(0.99, rate(roadstead_raft_proposal_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of metadata write latency exceeds 1 second.
          runbook_url: docs/runbook.md#roadsteadslowproposals

      - alert: RoadsteadDiskSpaceLow
        expr: roadstead_data_directory_free_bytes / roadstead_data_directory_capacity_bytes < 0.15
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The data directory has less than 15% free space.
          runbook_url: docs/runbook.md#roadsteaddiskspacelow

      - alert: RoadsteadDiskAlmostFull
        expr: roadstead_data_directory_free_bytes / roadstead_data_directory_capacity_bytes < 0.05
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The data directory has less than 5% free space.
          runbook_url: docs/runbook.md#roadsteaddiskalmostfull

      - alert: RoadsteadHighErrorRate
        expr: |
          sum by (job) (rate(registry_http_requests_total{job=~".*roadstead.*", handler!="other", code=~"5.."}[5m]))
            / sum by (job) (rate(registry_http_requests_total{handler!="other"}[5m])) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: More than 5% of registry requests fail with a server error.
          runbook_url: docs/runbook.md#roadsteadhigherrorrate

      - alert: RoadsteadStorageErrors
        expr: sum by (job, instance) (rate(roadstead_store_errors_total{kind!~"not_found|range_unsatisfiable"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Object store requests keep failing.
          runbook_url: docs/runbook.md#roadsteadstorageerrors

      - alert: RoadsteadStorageMismatch
        expr: roadstead_gc_store_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The object store lacks this cluster's marker; pushes are rejected.
          runbook_url: docs/runbook.md#roadsteadstoragemismatch

      - alert: RoadsteadArchiveLag
        expr: max by (job) (roadstead_archive_lag_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Recent metadata changes are not archived in the object store.
          runbook_url: docs/runbook.md#roadsteadarchivelag

      - alert: RoadsteadDamagedBlobs
        expr: |
          sum by (job) (increase(roadstead_damaged_reads_total[1h])) > 0
            or sum by (job) (roadstead_verify_findings{kind!~"orphan|unreadable"}
              and on (job, instance) topk by (job) (1, roadstead_verify_end_time_seconds)) > 0
            or max by (job) (roadstead_damaged_blobs{holder="image"}) > 0
        labels: {severity: critical}
        annotations:
          summary: Blobs are missing or damaged in the object store.
          runbook_url: docs/runbook.md#roadsteaddamagedblobs

      - alert: RoadsteadScrubErrors
        expr: sum by (job) (increase(roadstead_scrub_blobs_total{result!="intact"}[6h])) > 0
        labels: {severity: warning}
        annotations:
          summary: The scrub found damaged or unreadable blobs in the last 6 hours.
          runbook_url: docs/runbook.md#roadsteadscruberrors

      - alert: RoadsteadScrubOverdue
        expr: max by (job) (roadstead_scrub_overdue_seconds) > 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The scrub pass has exceeded its period by more than a day.
          runbook_url: docs/runbook.md#roadsteadscruboverdue

      - alert: RoadsteadVerificationRequired
        expr: max by (job) (roadstead_gc_verify_due) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Garbage collection is suspended until roadstead verify runs.
          runbook_url: docs/runbook.md#roadsteadverificationrequired

      - alert: RoadsteadGarbageCollectionStalled
        expr: |
          max by (job) (roadstead_gc_oldest_seconds{kind="links"}) > 86400
            or sum by (job) (increase(roadstead_gc_delete_failures_total[30m])) > 0
        for: 45m
        labels: {severity: warning}
        annotations:
          summary: Garbage collection is a day behind, or its deletes keep failing.
          runbook_url: docs/runbook.md#roadsteadgarbagecollectionstalled

      - alert: RoadsteadPeerCertificateExpiring
        expr: roadstead_cluster_certificate_expiry_seconds - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A peer certificate expires in less than 14 days.
          runbook_url: docs/runbook.md#roadsteadpeercertificateexpiring

      - alert: RoadsteadServerCertificateExpiring
        expr: roadstead_http_certificate_expiry_seconds - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: An HTTPS certificate expires in less than 14 days.
          runbook_url: docs/runbook.md#roadsteadservercertificateexpiring

      - alert: RoadsteadReloadFailed
        expr: roadstead_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A changed file is invalid, so it is not fully in effect.
          runbook_url: docs/runbook.md#roadsteadreloadfailed

      - alert: RoadsteadAuthenticationMissing
        expr: roadstead_auth_missing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member lacks the cluster's authentication settings and serves nothing.
          runbook_url: docs/runbook.md#roadsteadauthenticationmissing

      # The webhooks of projects, whose names contain a plus sign, are their owners' concern.
      - alert: RoadsteadWebhookBacklog
        expr: max by (job, endpoint) (roadstead_notifications_oldest_pending_age_seconds{endpoint!~".*[+].*"}) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A webhook event has been undelivered for more than 15 minutes.
          runbook_url: docs/runbook.md#roadsteadwebhookbacklog

      - alert: RoadsteadWebhookEventsDropped
        expr: max by (job, endpoint) (increase(roadstead_notifications_dropped_total{queue="log", endpoint!~".*[+].*"}[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: Webhook events were discarded before delivery.
          runbook_url: docs/runbook.md#roadsteadwebhookeventsdropped

      - alert: RoadsteadReplicationLag
        expr: max by (job, rule) (roadstead_replication_lag_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A replication target is more than 15 minutes behind.
          runbook_url: docs/runbook.md#roadsteadreplicationlag

      - alert: RoadsteadSitePairBehind
        # A node that is cut off from the leader has outdated values, so all nodes must agree.
        expr: |
          min by (job) (roadstead_site_silence_seconds) > 180
            or min by (job) (roadstead_site_accounts_lag_seconds) > 180
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The two sites of a pair no longer exchange accounts and revocations.
          runbook_url: docs/runbook.md#roadsteadsitepairbehind

      - alert: RoadsteadInUseSourceSilent
        # A node that is cut off from the leader misses reports, so all nodes must agree.
        expr: min by (job, source) (roadstead_in_use_source_silent) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A source has stopped reporting its images in use.
          runbook_url: docs/runbook.md#roadsteadinusesourcesilent

      - alert: RoadsteadRunningImageRefused
        expr: max by (job, project) (roadstead_in_use_refused) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The pull gate refuses an image that is in use; roadstead doctor names it.
          runbook_url: docs/runbook.md#roadsteadrunningimagerefused

      # Each failed scan has a retry in the queue, which is not a backlog. A rescan that progresses does not alert.
      - alert: RoadsteadScanBacklog
        expr: |
          min_over_time(
            min by (job) (
              roadstead_scan_jobs{state="waiting"} - ignoring (state, result) roadstead_scan_images{result="failed"}
            )[1h:1m]
          ) > 10
            and min by (job) (roadstead_scan_jobs{state="waiting"} - roadstead_scan_jobs{state="waiting"} offset 1h) >= 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: More than 10 scans are waiting, and the queue has not shrunk in an hour.
          runbook_url: docs/runbook.md#roadsteadscanbacklog

      # Some images never scan, so a few constant failures do not alert.
      - alert: RoadsteadScansFailing
        expr: |
          min by (job) (roadstead_scan_images{result="failed"} - roadstead_scan_images{result="failed"} offset 1h) >= 5
            or min by (job) (roadstead_scan_images{result="failed"})
              > 0.1 * max by (job) (roadstead_scan_images{result="scanned"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Scans of 5 more images failed in the last hour, or failures exceed 10% of the scanned images.
          runbook_url: docs/runbook.md#roadsteadscansfailing

      # Unlike the conditions, this also fires while the queue is empty. The condition scan_database_old covers old databases.
      - alert: RoadsteadScannerSilent
        expr: min by (job, scanner) (roadstead_scan_worker_silence_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No worker of a scanner has contacted the registry for 15 minutes.
          runbook_url: docs/runbook.md#roadsteadscannersilent

      # These two cover every condition, including those of later releases, except settings that can be deliberate.
      - alert: RoadsteadConditionError
        expr: |
          max by (job, name, node) (
            roadstead_condition{severity="error", project="", name!~"peer_port_open|registry_open"}
          ) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'The cluster reports the error {{ $labels.name }}{{ with $labels.node }} for node {{ . }}{{ end }}.'
          runbook_url: docs/runbook.md#roadsteadconditionerror

      - alert: RoadsteadConditionWarning
        expr: |
          max by (job, name, node) (
            roadstead_condition{
              severity="warning", project="",
              name!~"archive_disabled|even_voters|feature_level_low|node_learner|scrub_disabled",
              name!~"anonymous_writes|peer_port_open|plaintext_credentials|registry_open"
            }
          ) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The cluster reports the warning {{ $labels.name }}{{ with $labels.node }} for node {{ . }}{{ end }}.'
          runbook_url: docs/runbook.md#roadsteadconditionwarning
