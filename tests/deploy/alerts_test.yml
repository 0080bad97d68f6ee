# Each case has a healthy and a failing cluster. Only the failing one may alert.
rule_files: [../../deploy/monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="roadstead-ok",instance="a"}', values: '1x90'}
      - {series: 'up{job="roadstead-bad",instance="a"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadNodeDown
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: warning}
            exp_annotations:
              summary: Prometheus cannot scrape a node.
              runbook_url: docs/runbook.md#roadsteadnodedown

  - interval: 1m
    input_series:
      - {series: 'roadstead_reload_failed{job="roadstead-ok",instance="a",setting="access"}', values: '0x58 1 1 0x30'}
      - {series: 'roadstead_reload_failed{job="roadstead-bad",instance="a",setting="access"}', values: '1x90'}
      - {series: 'roadstead_auth_missing{job="roadstead-ok",instance="a"}', values: '0x90'}
      - {series: 'roadstead_auth_missing{job="roadstead-bad",instance="a"}', values: '1x90'}
    alert_rule_test:
      - alertname: RoadsteadReloadFailed
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, setting: access, severity: warning}
            exp_annotations:
              summary: A changed file is invalid, so it is not fully in effect.
              runbook_url: docs/runbook.md#roadsteadreloadfailed
      - alertname: RoadsteadAuthenticationMissing
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: warning}
            exp_annotations:
              summary: A member lacks the cluster's authentication settings and serves nothing.
              runbook_url: docs/runbook.md#roadsteadauthenticationmissing

  - interval: 1m
    input_series:
      - {series: 'up{job="roadstead-ok",instance="a"}', values: '1x90'}
      - {series: 'up{job="roadstead-ok",instance="b"}', values: '0x90'}
      - {series: 'up{job="roadstead-bad",instance="a"}', values: '0x90'}
      - {series: 'up{job="roadstead-bad",instance="b"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadDown
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: critical}
            exp_annotations:
              summary: Prometheus cannot scrape any node.
              runbook_url: docs/runbook.md#roadsteaddown

  - interval: 1m
    input_series:
      - {series: 'up{job="roadstead-ok",instance="a"}', values: '1x90'}
      - {series: 'up{job="roadstead-ok",instance="b"}', values: '1x30 stale'}
      - {series: 'up{job="roadstead-bad",instance="a"}', values: '1x30 stale'}
    alert_rule_test:
      - alertname: RoadsteadDown
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: critical}
            exp_annotations:
              summary: Prometheus cannot scrape any node.
              runbook_url: docs/runbook.md#roadsteaddown

  - interval: 1m
    input_series:
      - {series: 'roadstead_raft_has_leader{job="roadstead-ok",instance="a"}', values: '1x90'}
      - {series: 'roadstead_raft_has_leader{job="roadstead-ok",instance="b"}', values: '0x90'}
      - {series: 'roadstead_raft_has_leader{job="roadstead-bad",instance="a"}', values: '0x90'}
      - {series: 'roadstead_raft_has_leader{job="roadstead-bad",instance="b"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadNoLeader
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: critical}
            exp_annotations:
              summary: The cluster has no leader; pushes and pulls by tag fail.
              runbook_url: docs/runbook.md#roadsteadnoleader

  - interval: 1m
    input_series:
      - {series: 'roadstead_raft_voters{job="roadstead-ok",instance="a"}', values: '3x90'}
      - {series: 'roadstead_raft_peer_reachable{job="roadstead-ok",instance="a",peer="b"}', values: '1x90'}
      - {series: 'roadstead_raft_peer_reachable{job="roadstead-ok",instance="a",peer="c"}', values: '0x90'}
      - {series: 'roadstead_raft_voters{job="roadstead-bad",instance="a"}', values: '3x90'}
      - {series: 'roadstead_raft_peer_reachable{job="roadstead-bad",instance="a",peer="b"}', values: '0x90'}
      - {series: 'roadstead_raft_peer_reachable{job="roadstead-bad",instance="a",peer="c"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadQuorumLost
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: critical}
            exp_annotations:
              summary: The leader cannot reach a majority of the cluster.
              runbook_url: docs/runbook.md#roadsteadquorumlost

  - interval: 1m
    input_series:
      - {series: 'roadstead_raft_peer_reachable{job="roadstead-ok",instance="a",peer="b"}', values: '1x57 0x3'}
      - {series: 'roadstead_raft_peer_reachable{job="roadstead-bad",instance="a",peer="b"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadPeerUnreachable
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, peer: b, severity: warning}
            exp_annotations:
              summary: The leader cannot reach a member.
              runbook_url: docs/runbook.md#roadsteadpeerunreachable

  - interval: 1m
    input_series:
      - {series: 'roadstead_raft_leader_changes_total{job="roadstead-ok",instance="a"}', values: '0x48 5x40'}
      - {series: 'roadstead_raft_leader_changes_total{job="roadstead-bad",instance="a"}', values: '0+1x90'}
    alert_rule_test:
      - alertname: RoadsteadFrequentLeaderChanges
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: The leader changed more than 6 times in 15 minutes.
              runbook_url: docs/runbook.md#roadsteadfrequentleaderchanges

  - interval: 1m
    input_series:
      - {series: 'roadstead_raft_apply_lag_entries{job="roadstead-ok",instance="a"}', values: '20x90'}
      - {series: 'roadstead_raft_apply_lag_entries{job="roadstead-bad",instance="a"}', values: '5000x90'}
    alert_rule_test:
      - alertname: RoadsteadApplyLag
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: warning}
            exp_annotations:
              summary: A node has more than 1000 committed entries left to apply.
              runbook_url: docs/runbook.md#roadsteadapplylag

  - interval: 1m
    input_series:
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{job="roadstead-ok",instance="a",le="0.1"}', values: '0+100x90'}
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{job="roadstead-ok",instance="a",le="5"}', values: '0+100x90'}
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{job="roadstead-ok",instance="a",le="+Inf"}', values: '0+100x90'}
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{job="roadstead-bad",instance="a",le="0.1"}', values: '0+90x90'}
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{job="roadstead-bad",instance="a",le="5"}', values: '0+100x90'}
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{job="roadstead-bad",instance="a",le="+Inf"}', values: '0+100x90'}
    alert_rule_test:
      - alertname: RoadsteadSlowFsync
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: warning}
            exp_annotations:
              summary: The 99th percentile of Raft log fsync latency exceeds 250 ms.
              runbook_url: docs/runbook.md#roadsteadslowfsync

  - interval: 1m
    input_series:
      - {series: 'roadstead_raft_proposal_duration_seconds_bucket{job="roadstead-ok",instance="a",le="0.1"}', values: '0+100x90'}
      - {series: 'roadstead_raft_proposal_duration_seconds_bucket{job="roadstead-ok",instance="a",le="5"}', values: '0+100x90'}
      - {series: 'roadstead_raft_proposal_duration_seconds_bucket{job="roadstead-ok",instance="a",le="+Inf"}', values: '0+100x90'}
      - {series: 'roadstead_raft_proposal_duration_seconds_bucket{job="roadstead-bad",instance="a",le="0.1"}', values: '0+90x90'}
      - {series: 'roadstead_raft_proposal_duration_seconds_bucket{job="roadstead-bad",instance="a",le="5"}', values: '0+100x90'}
      - {series: 'roadstead_raft_proposal_duration_seconds_bucket{job="roadstead-bad",instance="a",le="+Inf"}', values: '0+100x90'}
    alert_rule_test:
      - alertname: RoadsteadSlowProposals
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: warning}
            exp_annotations:
              summary: The 99th percentile of metadata write latency exceeds 1 second.
              runbook_url: docs/runbook.md#roadsteadslowproposals

  - interval: 1m
    input_series:
      - {series: 'roadstead_data_directory_free_bytes{job="roadstead-ok",instance="a"}', values: '16x90'}
      - {series: 'roadstead_data_directory_capacity_bytes{job="roadstead-ok",instance="a"}', values: '100x90'}
      - {series: 'roadstead_data_directory_free_bytes{job="roadstead-bad",instance="a"}', values: '14x90'}
      - {series: 'roadstead_data_directory_capacity_bytes{job="roadstead-bad",instance="a"}', values: '100x90'}
    alert_rule_test:
      - alertname: RoadsteadDiskSpaceLow
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: warning}
            exp_annotations:
              summary: The data directory has less than 15% free space.
              runbook_url: docs/runbook.md#roadsteaddiskspacelow

  - interval: 1m
    input_series:
      - {series: 'roadstead_data_directory_free_bytes{job="roadstead-ok",instance="a"}', values: '6x90'}
      - {series: 'roadstead_data_directory_capacity_bytes{job="roadstead-ok",instance="a"}', values: '100x90'}
      - {series: 'roadstead_data_directory_free_bytes{job="roadstead-bad",instance="a"}', values: '4x90'}
      - {series: 'roadstead_data_directory_capacity_bytes{job="roadstead-bad",instance="a"}', values: '100x90'}
    alert_rule_test:
      - alertname: RoadsteadDiskAlmostFull
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: critical}
            exp_annotations:
              summary: The data directory has less than 5% free space.
              runbook_url: docs/runbook.md#roadsteaddiskalmostfull

  - interval: 1m
    input_series:
      - {series: 'registry_http_requests_total{job="roadstead-ok",instance="a",handler="blob",code="200"}', values: '0+100x90'}
      - {series: 'registry_http_requests_total{job="roadstead-ok",instance="a",handler="blob",code="503"}', values: '0+1x90'}
      - {series: 'registry_http_requests_total{job="roadstead-ok",instance="a",handler="other",code="503"}', values: '0+60x90'}
      - {series: 'registry_http_requests_total{job="roadstead-bad",instance="a",handler="blob",code="200"}', values: '0+100x90'}
      - {series: 'registry_http_requests_total{job="roadstead-bad",instance="a",handler="blob",code="503"}', values: '0+10x90'}
      - {series: 'registry_http_requests_total{job="roadstead-bad",instance="a",handler="other",code="503"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadHighErrorRate
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: critical}
            exp_annotations:
              summary: More than 5% of registry requests fail with a server error.
              runbook_url: docs/runbook.md#roadsteadhigherrorrate

  - interval: 1m
    input_series:
      - {series: 'roadstead_store_errors_total{job="roadstead-ok",instance="a",kind="unavailable"}', values: '0x55 3x30'}
      - {series: 'roadstead_store_errors_total{job="roadstead-ok",instance="a",kind="not_found"}', values: '0+5x90'}
      - {series: 'roadstead_store_errors_total{job="roadstead-bad",instance="a",kind="unavailable"}', values: '0+1x90'}
      - {series: 'roadstead_store_errors_total{job="roadstead-bad",instance="a",kind="not_found"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadStorageErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: warning}
            exp_annotations:
              summary: Object store requests keep failing.
              runbook_url: docs/runbook.md#roadsteadstorageerrors

  - interval: 1m
    input_series:
      - {series: 'roadstead_gc_store_alarm{job="roadstead-ok",instance="a"}', values: '0x90'}
      - {series: 'roadstead_gc_store_alarm{job="roadstead-bad",instance="a"}', values: '1x90'}
    alert_rule_test:
      - alertname: RoadsteadStorageMismatch
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: critical}
            exp_annotations:
              summary: The object store lacks this cluster's marker; pushes are rejected.
              runbook_url: docs/runbook.md#roadsteadstoragemismatch

  - interval: 1m
    input_series:
      - {series: 'roadstead_damaged_reads_total{job="roadstead-ok",instance="a"}', values: '2x90'}
      - {series: 'roadstead_verify_findings{job="roadstead-ok",instance="a",kind="orphan"}', values: '4x90'}
      - {series: 'roadstead_verify_end_time_seconds{job="roadstead-ok",instance="a"}', values: '100x90'}
      - {series: 'roadstead_damaged_reads_total{job="roadstead-bad",instance="a"}', values: '0x50 1x40'}
      - {series: 'roadstead_verify_findings{job="roadstead-bad",instance="a",kind="orphan"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadDamagedBlobs
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: critical}
            exp_annotations:
              summary: Blobs are missing or damaged in the object store.
              runbook_url: docs/runbook.md#roadsteaddamagedblobs

  - interval: 1m
    input_series:
      - {series: 'roadstead_verify_findings{job="roadstead-ok",instance="a",kind="wrong_hash"}', values: '1x90'}
      - {series: 'roadstead_verify_end_time_seconds{job="roadstead-ok",instance="a"}', values: '100x90'}
      - {series: 'roadstead_verify_findings{job="roadstead-ok",instance="b",kind="wrong_hash"}', values: '0x90'}
      - {series: 'roadstead_verify_end_time_seconds{job="roadstead-ok",instance="b"}', values: '200x90'}
      - {series: 'roadstead_verify_findings{job="roadstead-bad",instance="a",kind="wrong_hash"}', values: '0x90'}
      - {series: 'roadstead_verify_end_time_seconds{job="roadstead-bad",instance="a"}', values: '100x90'}
      - {series: 'roadstead_verify_findings{job="roadstead-bad",instance="b",kind="wrong_hash"}', values: '1x90'}
      - {series: 'roadstead_verify_end_time_seconds{job="roadstead-bad",instance="b"}', values: '200x90'}
    alert_rule_test:
      - alertname: RoadsteadDamagedBlobs
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: critical}
            exp_annotations:
              summary: Blobs are missing or damaged in the object store.
              runbook_url: docs/runbook.md#roadsteaddamagedblobs

  - interval: 1m
    input_series:
      - {series: 'roadstead_damaged_blobs{job="roadstead-ok",instance="a",holder="image"}', values: '1x30 0x60'}
      - {series: 'roadstead_damaged_blobs{job="roadstead-ok",instance="a",holder="trash"}', values: '1x90'}
      - {series: 'roadstead_damaged_blobs{job="roadstead-bad",instance="a",holder="image"}', values: '1x90'}
    alert_rule_test:
      - alertname: RoadsteadDamagedBlobs
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: critical}
            exp_annotations:
              summary: Blobs are missing or damaged in the object store.
              runbook_url: docs/runbook.md#roadsteaddamagedblobs

  - interval: 1m
    input_series:
      - {series: 'roadstead_scrub_blobs_total{job="roadstead-ok",instance="a",result="intact"}', values: '0+5x90'}
      - {series: 'roadstead_scrub_blobs_total{job="roadstead-ok",instance="a",result="damaged"}', values: '2x90'}
      - {series: 'roadstead_scrub_blobs_total{job="roadstead-bad",instance="a",result="unreadable"}', values: '0x10 1x80'}
    alert_rule_test:
      - alertname: RoadsteadScrubErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: The scrub found damaged or unreadable blobs in the last 6 hours.
              runbook_url: docs/runbook.md#roadsteadscruberrors

  - interval: 1m
    input_series:
      - {series: 'roadstead_scrub_overdue_seconds{job="roadstead-ok",instance="a"}', values: '0+60x90'}
      - {series: 'roadstead_scrub_overdue_seconds{job="roadstead-bad",instance="a"}', values: '86400+60x90'}
    alert_rule_test:
      - alertname: RoadsteadScrubOverdue
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: The scrub pass has exceeded its period by more than a day.
              runbook_url: docs/runbook.md#roadsteadscruboverdue

  - interval: 1m
    input_series:
      - {series: 'roadstead_gc_verify_due{job="roadstead-ok",instance="a"}', values: '0x90'}
      - {series: 'roadstead_gc_verify_due{job="roadstead-bad",instance="a"}', values: '1x90'}
    alert_rule_test:
      - alertname: RoadsteadVerificationRequired
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: Garbage collection is suspended until roadstead verify runs.
              runbook_url: docs/runbook.md#roadsteadverificationrequired

  - interval: 1m
    input_series:
      - {series: 'roadstead_gc_oldest_seconds{job="roadstead-ok",instance="a",kind="links"}', values: '60x90'}
      - {series: 'roadstead_gc_oldest_seconds{job="roadstead-ok",instance="a",kind="manifests"}', values: '900000x90'}
      - {series: 'roadstead_gc_oldest_seconds{job="roadstead-bad",instance="a",kind="links"}', values: '90000x90'}
      - {series: 'roadstead_gc_oldest_seconds{job="roadstead-bad",instance="a",kind="manifests"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadGarbageCollectionStalled
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: Garbage collection is a day behind, or its deletes keep failing.
              runbook_url: docs/runbook.md#roadsteadgarbagecollectionstalled

  - interval: 1m
    input_series:
      - {series: 'roadstead_cluster_certificate_expiry_seconds{job="roadstead-ok",instance="a"}', values: '1300000x90'}
      - {series: 'roadstead_cluster_certificate_expiry_seconds{job="roadstead-bad",instance="a"}', values: '1200000x90'}
    alert_rule_test:
      - alertname: RoadsteadPeerCertificateExpiring
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: warning}
            exp_annotations:
              summary: A peer certificate expires in less than 14 days.
              runbook_url: docs/runbook.md#roadsteadpeercertificateexpiring

  - interval: 1m
    input_series:
      - {series: 'roadstead_http_certificate_expiry_seconds{job="roadstead-ok",instance="a"}', values: '1300000x90'}
      - {series: 'roadstead_http_certificate_expiry_seconds{job="roadstead-bad",instance="a"}', values: '1200000x90'}
    alert_rule_test:
      - alertname: RoadsteadServerCertificateExpiring
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, instance: a, severity: warning}
            exp_annotations:
              summary: An HTTPS certificate expires in less than 14 days.
              runbook_url: docs/runbook.md#roadsteadservercertificateexpiring

  - interval: 1m
    input_series:
      - {series: 'roadstead_notifications_oldest_pending_age_seconds{job="roadstead-ok",instance="a",endpoint="ci"}', values: '30x90'}
      - {series: 'roadstead_notifications_oldest_pending_age_seconds{job="roadstead-bad",instance="a",endpoint="ci"}', values: '0+60x90'}
    alert_rule_test:
      - alertname: RoadsteadWebhookBacklog
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, endpoint: ci, severity: warning}
            exp_annotations:
              summary: A webhook event has been undelivered for more than 15 minutes.
              runbook_url: docs/runbook.md#roadsteadwebhookbacklog

  - interval: 1m
    input_series:
      - {series: 'roadstead_notifications_dropped_total{job="roadstead-ok",instance="a",endpoint="ci",queue="log"}', values: '7x90'}
      - {series: 'roadstead_notifications_dropped_total{job="roadstead-ok",instance="a",endpoint="ci",queue="pull"}', values: '0+1x90'}
      - {series: 'roadstead_notifications_dropped_total{job="roadstead-bad",instance="a",endpoint="ci",queue="log"}', values: '0x50 7x40'}
      - {series: 'roadstead_notifications_dropped_total{job="roadstead-bad",instance="a",endpoint="ci",queue="pull"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadWebhookEventsDropped
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, endpoint: ci, severity: critical}
            exp_annotations:
              summary: Webhook events were discarded before delivery.
              runbook_url: docs/runbook.md#roadsteadwebhookeventsdropped

  - interval: 1m
    input_series:
      - {series: 'roadstead_archive_lag_seconds{job="roadstead-ok",instance="a"}', values: '1x58 60 120 1x30'}
      - {series: 'roadstead_archive_lag_seconds{job="roadstead-bad",instance="a"}', values: '0+60x90'}
      - {series: 'roadstead_archive_lag_seconds{job="roadstead-bad",instance="b"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadArchiveLag
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: Recent metadata changes are not archived in the object store.
              runbook_url: docs/runbook.md#roadsteadarchivelag

  - interval: 1m
    input_series:
      - {series: 'roadstead_replication_lag_seconds{job="roadstead-ok",instance="a",rule="dr"}', values: '0x43 0+60x17 0x30'}
      - {series: 'roadstead_replication_lag_seconds{job="roadstead-bad",instance="a",rule="dr"}', values: '0+60x90'}
      - {series: 'roadstead_replication_lag_seconds{job="roadstead-bad",instance="b",rule="dr"}', values: '0+60x90'}
    alert_rule_test:
      - alertname: RoadsteadReplicationLag
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, rule: dr, severity: warning}
            exp_annotations:
              summary: A replication target is more than 15 minutes behind.
              runbook_url: docs/runbook.md#roadsteadreplicationlag

  - interval: 1m
    input_series:
      - {series: 'roadstead_site_silence_seconds{job="roadstead-ok",instance="a"}', values: '59x90'}
      - {series: 'roadstead_site_silence_seconds{job="roadstead-ok",instance="cut-off"}', values: '0+60x90'}
      - {series: 'roadstead_site_silence_seconds{job="roadstead-bad",instance="a"}', values: '0+60x90'}
      - {series: 'roadstead_site_accounts_lag_seconds{job="roadstead-bad",instance="a"}', values: '0+60x90'}
    alert_rule_test:
      - alertname: RoadsteadSitePairBehind
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: The two sites of a pair no longer exchange accounts and revocations.
              runbook_url: docs/runbook.md#roadsteadsitepairbehind

  - interval: 1m
    input_series:
      - {series: 'roadstead_in_use_source_silent{job="roadstead-ok",instance="a",source="prod"}', values: '0x57 1x2 0x30'}
      - {series: 'roadstead_in_use_source_silent{job="roadstead-ok",instance="cut-off",source="prod"}', values: '1x90'}
      - {series: 'roadstead_in_use_source_silent{job="roadstead-bad",instance="a",source="prod"}', values: '0x30 1x60'}
      - {series: 'roadstead_in_use_source_silent{job="roadstead-bad",instance="b",source="prod"}', values: '0x30 1x60'}
      - {series: 'roadstead_in_use_source_silent{job="roadstead-bad",instance="a",source="staging"}', values: '0x90'}
    alert_rule_test:
      - alertname: RoadsteadInUseSourceSilent
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, source: prod, severity: warning}
            exp_annotations:
              summary: A source has stopped reporting its images in use.
              runbook_url: docs/runbook.md#roadsteadinusesourcesilent

  - interval: 1m
    input_series:
      - {series: 'roadstead_in_use_refused{job="roadstead-ok",instance="a"}', values: '_x57 1x2'}
      - {series: 'roadstead_in_use_refused{job="roadstead-bad",instance="a"}', values: '1x90'}
      - {series: 'roadstead_in_use_refused{job="roadstead-bad",instance="b"}', values: '1x90'}
    alert_rule_test:
      - alertname: RoadsteadRunningImageRefused
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: The pull gate refuses an image that is in use; roadstead doctor names it.
              runbook_url: docs/runbook.md#roadsteadrunningimagerefused

  # A rescan that progresses or has just begun, retries, and the stale values of a node that is cut off do not alert.
  - interval: 1m
    input_series:
      - {series: 'roadstead_scan_jobs{job="roadstead-rescan",instance="a",state="waiting"}', values: '5000-10x120'}
      - {series: 'roadstead_scan_images{job="roadstead-rescan",instance="a",result="failed"}', values: '0x120'}
      - {series: 'roadstead_scan_jobs{job="roadstead-begun",instance="a",state="waiting"}', values: '0x80 5000-10x39'}
      - {series: 'roadstead_scan_images{job="roadstead-begun",instance="a",result="failed"}', values: '0x120'}
      - {series: 'roadstead_scan_jobs{job="roadstead-retries",instance="a",state="waiting"}', values: '50x120'}
      - {series: 'roadstead_scan_images{job="roadstead-retries",instance="a",result="failed"}', values: '45x120'}
      - {series: 'roadstead_scan_jobs{job="roadstead-ok",instance="a",state="waiting"}', values: '0x120'}
      - {series: 'roadstead_scan_images{job="roadstead-ok",instance="a",result="failed"}', values: '0x120'}
      - {series: 'roadstead_scan_jobs{job="roadstead-ok",instance="cut-off",state="waiting"}', values: '500x120'}
      - {series: 'roadstead_scan_images{job="roadstead-ok",instance="cut-off",result="failed"}', values: '0x120'}
      - {series: 'roadstead_scan_jobs{job="roadstead-bad",instance="a",state="waiting"}', values: '100+1x120'}
      - {series: 'roadstead_scan_images{job="roadstead-bad",instance="a",result="failed"}', values: '2x120'}
      - {series: 'roadstead_scan_jobs{job="roadstead-stuck",instance="a",state="waiting"}', values: '100x120'}
      - {series: 'roadstead_scan_images{job="roadstead-stuck",instance="a",result="failed"}', values: '0x120'}
    alert_rule_test:
      - alertname: RoadsteadScanBacklog
        eval_time: 2h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: More than 10 scans are waiting, and the queue has not shrunk in an hour.
              runbook_url: docs/runbook.md#roadsteadscanbacklog
          - exp_labels: {job: roadstead-stuck, severity: warning}
            exp_annotations:
              summary: More than 10 scans are waiting, and the queue has not shrunk in an hour.
              runbook_url: docs/runbook.md#roadsteadscanbacklog

  # A few constant failures, and failures that a retry resolves, do not alert.
  - interval: 1m
    input_series:
      - {series: 'roadstead_scan_images{job="roadstead-ok",instance="a",result="failed"}', values: '20x120'}
      - {series: 'roadstead_scan_images{job="roadstead-ok",instance="a",result="scanned"}', values: '1000x120'}
      - {series: 'roadstead_scan_images{job="roadstead-brief",instance="a",result="failed"}', values: '0x110 50x5 0x4'}
      - {series: 'roadstead_scan_images{job="roadstead-brief",instance="a",result="scanned"}', values: '1000x120'}
      - {series: 'roadstead_scan_images{job="roadstead-bad",instance="a",result="failed"}', values: '0x90 8x29'}
      - {series: 'roadstead_scan_images{job="roadstead-bad",instance="a",result="scanned"}', values: '1000x120'}
      - {series: 'roadstead_scan_images{job="roadstead-many",instance="a",result="failed"}', values: '30x120'}
      - {series: 'roadstead_scan_images{job="roadstead-many",instance="a",result="scanned"}', values: '100x120'}
    alert_rule_test:
      - alertname: RoadsteadScansFailing
        eval_time: 2h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, severity: warning}
            exp_annotations:
              summary: Scans of 5 more images failed in the last hour, or failures exceed 10% of the scanned images.
              runbook_url: docs/runbook.md#roadsteadscansfailing
          - exp_labels: {job: roadstead-many, severity: warning}
            exp_annotations:
              summary: Scans of 5 more images failed in the last hour, or failures exceed 10% of the scanned images.
              runbook_url: docs/runbook.md#roadsteadscansfailing

  # A node that is cut off from the leader does not see the workers.
  - interval: 1m
    input_series:
      - {series: 'roadstead_scan_worker_silence_seconds{job="roadstead-ok",instance="a",scanner="trivy"}', values: '30x90'}
      - {series: 'roadstead_scan_worker_silence_seconds{job="roadstead-ok",instance="cut-off",scanner="trivy"}', values: '0+60x90'}
      - {series: 'roadstead_scan_worker_silence_seconds{job="roadstead-bad",instance="a",scanner="trivy"}', values: '30x90'}
      - {series: 'roadstead_scan_worker_silence_seconds{job="roadstead-bad",instance="a",scanner="grype"}', values: '0+60x90'}
    alert_rule_test:
      - alertname: RoadsteadScannerSilent
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, scanner: grype, severity: warning}
            exp_annotations:
              summary: No worker of a scanner has contacted the registry for 15 minutes.
              runbook_url: docs/runbook.md#roadsteadscannersilent

  # An error alerts once, however many nodes report it. Brief, deliberate and project errors do not alert.
  - interval: 1m
    input_series:
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="disk_slow",severity="error",node="2"}', values: '_x59 1 1 stale'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="job_stuck",severity="error",project="team"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="job_stuck",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="registry_open",severity="error"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="peer_port_open",severity="error",node="2"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-bad",instance="a",name="store_unavailable",severity="error",node="2"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-bad",instance="a",name="job_stuck",severity="error"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-bad",instance="b",name="store_unavailable",severity="error",node="2"}', values: '1x90'}
    alert_rule_test:
      - alertname: RoadsteadConditionError
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, name: store_unavailable, node: '2', severity: critical}
            exp_annotations:
              summary: The cluster reports the error store_unavailable for node 2.
              runbook_url: docs/runbook.md#roadsteadconditionerror
          - exp_labels: {job: roadstead-bad, name: job_stuck, severity: critical}
            exp_annotations:
              summary: The cluster reports the error job_stuck.
              runbook_url: docs/runbook.md#roadsteadconditionerror

  # Brief, deliberate and project warnings do not alert.
  - interval: 1m
    input_series:
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="mixed_versions",severity="warning"}', values: '_x50 1x15 stale'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="webhook_failing",severity="warning",project="team"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="archive_disabled",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="even_voters",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="feature_level_low",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="node_learner",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="scrub_disabled",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="anonymous_writes",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="plaintext_credentials",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-ok",instance="a",name="registry_open",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-bad",instance="a",name="clock_skew",severity="warning",node="2"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-bad",instance="a",name="settings_differ",severity="warning"}', values: '1x90'}
      - {series: 'roadstead_condition{job="roadstead-bad",instance="a",name="scan_database_old",severity="warning"}', values: '1x90'}
    alert_rule_test:
      - alertname: RoadsteadConditionWarning
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: roadstead-bad, name: clock_skew, node: '2', severity: warning}
            exp_annotations:
              summary: The cluster reports the warning clock_skew for node 2.
              runbook_url: docs/runbook.md#roadsteadconditionwarning
          - exp_labels: {job: roadstead-bad, name: settings_differ, severity: warning}
            exp_annotations:
              summary: The cluster reports the warning settings_differ.
              runbook_url: docs/runbook.md#roadsteadconditionwarning
          - exp_labels: {job: roadstead-bad, name: scan_database_old, severity: warning}
            exp_annotations:
              summary: The cluster reports the warning scan_database_old.
              runbook_url: docs/runbook.md#roadsteadconditionwarning
