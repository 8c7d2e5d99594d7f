# alerts.yaml - Prometheus alerting rules for `etcd-bootstrap supervise`.
# The annotation `runbook` is the place in the manual that says what to do.
groups:
  - name: etcd-bootstrap
    rules:
      - alert: EtcdProblemCritical
        expr: etcd_bootstrap_problem{severity="critical"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports the problem {{ $labels.cause }}; its status page has the next step"
          description: "The cause is explained at docs/reference/problems.md#{{ $labels.cause }}"
          runbook: "docs/runbooks/README.md#alerts"
      - alert: EtcdProblemWarning
        expr: etcd_bootstrap_problem{severity="warning"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports the problem {{ $labels.cause }}; its status page has the next step"
          description: "The cause is explained at docs/reference/problems.md#{{ $labels.cause }}"
          runbook: "docs/runbooks/README.md#alerts"
      - alert: EtcdQuorumLost
        expr: max by (job) (etcd_bootstrap_quorum) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "no node sees an etcd cluster with quorum; run etcd-bootstrap diagnose"
          description: "Start any stopped members. If they run, check the network and the certificates."
          runbook: "docs/runbooks/quorum-lost.md"
      - alert: EtcdMemberDown
        expr: |
          (
            max by (job) (etcd_bootstrap_healthy_voters) < max by (job) (etcd_bootstrap_desired_voters)
            or max by (job) (etcd_bootstrap_healthy_voters) < max by (job) (etcd_bootstrap_members{kind="voter"})
          ) and max by (job) (etcd_bootstrap_quorum) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "an etcd member is down or missing (healthy voters: {{ $value }}); run etcd-bootstrap status"
          description: "Find the cause before another one fails."
          runbook: "docs/runbooks/node-will-not-join.md#a-member-is-down"
      - alert: EtcdQuotaNearlyFull
        expr: etcd_bootstrap_quota_used_ratio >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the etcd database on {{ $labels.instance }} takes {{ $value | humanizePercentage }} of its quota"
          description: "Compact the history and defragment, or raise the quota."
          runbook: "docs/runbooks/nospace.md#before-the-quota-is-reached"
      - alert: EtcdNeedsAPerson
        expr: etcd_bootstrap_state{state="person"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "etcd on {{ $labels.instance }} needs manual intervention; see /readyz on that node"
          runbook: "docs/runbooks/node-will-not-join.md"
      - alert: EtcdAlarmActive
        expr: max by (job, type) (etcd_bootstrap_alarm) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "etcd has a {{ $labels.type }} alarm and rejects writes; run etcd-bootstrap diagnose"
          description: "For NOSPACE, compact the history and run etcd-bootstrap defrag."
          runbook: "docs/runbooks/nospace.md"
      - alert: EtcdDataDiverged
        expr: max by (job) (etcd_bootstrap_diverged_members) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "the members of {{ $labels.job }} have different data; run etcd-bootstrap diagnose"
          runbook: "docs/runbooks/damaged-data.md"
      - alert: EtcdJobFails
        expr: etcd_bootstrap_job_failed == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the supervisor's job {{ $labels.name }} fails on {{ $labels.instance }}; its status page has the error"
          runbook: "docs/runbooks/job-fails.md#find-the-cause"
      - alert: EtcdPolicyInvalid
        expr: etcd_bootstrap_policy_valid == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has rejected its policy file; its status page has the error"
          description: "Correct the policy and reload the service. After a restart, backups and maintenance are suspended until then."
          runbook: "docs/runbooks/job-fails.md#the-policy-is-invalid"
      - alert: EtcdStateDirUnusable
        expr: etcd_bootstrap_state_dir_usable == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use its state directory, so it cannot remove dead members; see /status"
          runbook: "docs/runbooks/node-will-not-join.md#faults-outside-etcd"
      - alert: EtcdKeepsEnding
        expr: sum by (job, instance) (increase(etcd_bootstrap_child_restarts_total[30m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "etcd on {{ $labels.instance }} exited {{ $value | humanize }} times in 30 minutes"
          runbook: "docs/runbooks/node-will-not-join.md#faults-outside-etcd"
      - alert: EtcdNotServing
        expr: etcd_bootstrap_state{state="run"} == 0 unless on (job, instance) etcd_bootstrap_standby_ready == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "etcd on {{ $labels.instance }} has not become a healthy voter for 10 minutes"
          runbook: "docs/runbooks/node-will-not-join.md"
      - alert: EtcdHouseNotKept
        expr: sum by (job) (etcd_bootstrap_keeper unless etcd_bootstrap_standby_ready == 1) == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "no scraped supervisor of {{ $labels.job }} is running cluster maintenance: dead members are not removed and registrations are not updated"
          runbook: "docs/runbooks/job-fails.md#there-is-no-coordinator"
      - alert: EtcdChangeRefused
        expr: increase(etcd_bootstrap_refusals_total[30m]) > 0
        for: 1h
        labels: { severity: info }
        annotations:
          summary: "safety rule {{ $labels.rule }} is blocking a change on {{ $labels.instance }}"
          runbook: "docs/runbooks/node-will-not-join.md#a-safety-rule-refuses"
      - alert: EtcdNotRegistered
        expr: etcd_bootstrap_registration_current == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "cannot register the healthy members in {{ $labels.what }}"
          runbook: "docs/runbooks/job-fails.md#dns-records-and-load-balancers"
      - alert: EtcdCertificateNotRenewed
        expr: etcd_bootstrap_operation_waiting{operation="certificate"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the certificate of {{ $labels.instance }} is due for renewal, but has not been renewed; run etcd-bootstrap diagnose there"
          runbook: "docs/runbooks/job-fails.md#a-certificate-is-not-renewed"
      - alert: EtcdCertificateExpiring
        expr: etcd_bootstrap_certificate_problem == 1 and etcd_bootstrap_certificate_expiry_timestamp_seconds - time() >= 3 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "a certificate of {{ $labels.instance }} expires within 30 days; etcd-bootstrap status there names the file"
          runbook: "docs/runbooks/expired-certificates.md"
      - alert: EtcdCertificateCritical
        expr: etcd_bootstrap_certificate_expiry_timestamp_seconds - time() < 3 * 86400 unless etcd_bootstrap_certificate_problem == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "a certificate of {{ $labels.instance }} is unusable or expires within 3 days"
          description: "Run etcd-bootstrap status on that node."
          runbook: "docs/runbooks/expired-certificates.md"
      - alert: EtcdBackupOld
        expr: time() - max by (job) (etcd_bootstrap_last_backup_timestamp_seconds) > 3 * 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "no etcd backup of {{ $labels.job }} is known from the last three hours"
          description: "Run etcd-bootstrap diagnose on the coordinator."
          runbook: "docs/runbooks/job-fails.md#backups"
      - alert: EtcdBackupFails
        expr: sum by (job) (increase(etcd_bootstrap_backup_failures_total[1h])) > 1
        labels: { severity: warning }
        annotations:
          summary: "etcd backups of {{ $labels.job }} are failing; run etcd-bootstrap diagnose on the nodes"
          runbook: "docs/runbooks/job-fails.md#backups"
      - alert: EtcdArchiveBehind
        expr: |
          max by (job) (etcd_bootstrap_archive_lag_seconds) > max by (job) (etcd_bootstrap_archive_interval_seconds) + 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "a restore would lose the etcd writes of the last {{ $value | humanizeDuration }}: the WAL archive is behind"
          description: "Run etcd-bootstrap diagnose on the coordinator."
          runbook: "docs/runbooks/job-fails.md#backups"
      - alert: EtcdArchiveStopped
        expr: max by (job) (etcd_bootstrap_archive_interval_seconds) unless max by (job) (etcd_bootstrap_archive_lag_seconds)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "backup.continuous is set, but no node archives etcd's WAL"
          description: "Check that there is a coordinator, that its policy has the key, and that Prometheus scrapes it."
          runbook: "docs/runbooks/job-fails.md#backups"
      - alert: EtcdArchiveShortened
        expr: max by (job) (etcd_bootstrap_archive_shortened) == 1
        labels: { severity: warning }
        annotations:
          summary: "the etcd backup store was full, so the WAL archive covers less than backup.window"
          description: "Enlarge the store, or lower backup.window or backup.keep."
          runbook: "docs/runbooks/job-fails.md#backups"
      - alert: EtcdRestoreTestFailed
        expr: min by (job) (etcd_bootstrap_restore_test_success) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the newest etcd backup failed its restore test; run etcd-bootstrap diagnose"
          runbook: "docs/runbooks/job-fails.md#backups"
      - alert: EtcdRestoreTestOverdue
        expr: |
          time() - max by (job) (etcd_bootstrap_restore_test_timestamp_seconds)
            > max by (job) (etcd_bootstrap_restore_test_interval_seconds)
        for: 3h
        labels: { severity: warning }
        annotations:
          summary: "no restore test of the etcd backups has finished within backup.test_restore"
          description: "Check that there is a coordinator and a backup, and run etcd-bootstrap diagnose on the coordinator."
          runbook: "docs/runbooks/job-fails.md#backups"
      - alert: EtcdNameTaken
        expr: max by (job) (etcd_bootstrap_registration_conflict) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "the DNS name of this etcd cluster belongs to another cluster or tool, so clients may use the wrong one"
          description: "Run etcd-bootstrap status on the coordinator."
          runbook: "docs/runbooks/job-fails.md#dns-records-and-load-balancers"
      - alert: EtcdTimelineForked
        expr: max by (job) (etcd_bootstrap_timeline_forked) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "a second etcd cluster serves beside this one, or writes to its backup store"
          description: "Run etcd-bootstrap diagnose, which compares the two."
          runbook: "docs/runbooks/split-brain.md"
