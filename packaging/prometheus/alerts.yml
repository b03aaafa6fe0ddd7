# Alert rules for Prometheus (rule_files). They expect that the job that reads Starling's metrics is
# named "starling". docs/guides/monitoring.md has remedies and further conditions.
groups:
  - name: starling
    rules:
      - alert: StarlingDown
        expr: 'up{job="starling"} == 0'
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not answer: the node is down, or its admin listener is unreachable.'
      - alert: StarlingStoreTrouble
        expr: 'starling_store_trouble == 1'
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot store mail, most likely because its disk is full. /readyz and the log give the reason.'
      - alert: StarlingStoreUnavailable
        expr: 'rate(starling_store_errors_total{kind="temporarily_unavailable"}[5m]) > 0'
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot reach its database, so clients get NO [UNAVAILABLE].'
      - alert: StarlingStoreFault
        expr: 'increase(starling_store_errors_total{kind=~"corrupt|internal_error|outcome_unknown"}[10m]) > 0 or increase(starling_bus_panics_total[1h]) > 0'
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has a bug or a fault of its storage: see its log.'
      - alert: StarlingStoreSlow
        expr: 'histogram_quantile(0.99, rate(starling_store_commit_seconds_bucket[5m])) > 0.25'
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'One of 100 writes of {{ $labels.instance }} takes longer than 250 ms: its disk or database is slow.'
      - alert: StarlingCertificateExpires
        expr: 'starling_tls_certificate_expiry_timestamp_seconds - time() < starling_tls_certificate_warning_seconds'
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'The certificate {{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.'
      - alert: StarlingBackupOld
        expr: 'time() - starling_backup_timestamp_seconds > 2 * 86400'
        labels: { severity: warning }
        annotations:
          summary: 'The last backup of {{ $labels.instance }} began {{ $value | humanizeDuration }} ago.'
      - alert: StarlingBackupDamaged
        expr: 'starling_backup_damaged == 1'
        labels: { severity: critical }
        annotations:
          summary: 'A backup of {{ $labels.instance }} is damaged. The command "imapd backup verify" names the files.'
      - alert: StarlingMailWaits
        expr: 'rate(starling_lmtp_recipients_total{result="deferred"}[5m]) > 0'
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'Mail for {{ $labels.instance }} waits in the queue of the mail server: mailboxes are full, or the store fails.'
      - alert: StarlingClientsRefused
        expr: 'increase(starling_imap_refused_total[10m]) > 0'
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} refuses connections of mail clients, because a limit such as imap.max_connections is reached.'
      - alert: StarlingFewFilesLeft
        expr: 'process_open_fds{job="starling"} / process_max_fds{job="starling"} > 0.8'
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} uses more than 80 % of its open files: raise LimitNOFILE= of its service.'
      - alert: StarlingLoginSourceFails
        expr: 'rate(starling_auth_source_answers_total{result="error"}[5m]) > 0'
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'The users of the source {{ $labels.source }} cannot log in to {{ $labels.instance }}, because the source does not work.'
      - alert: StarlingUpstreamDown
        expr: 'starling_upstream_up == 0'
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot connect to the upstream {{ $labels.upstream }}.'
      - alert: StarlingServerDown
        expr: 'min by (upstream, server) (starling_server_up) == 0'
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The server {{ $labels.server }} of the upstream {{ $labels.upstream }} cannot be reached, or one of its services fails.'
      - alert: StarlingServerFull
        expr: 'max by (upstream, server) (starling_server_full) == 1'
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The server {{ $labels.server }} of the upstream {{ $labels.upstream }} accepts no further sessions.'
      - alert: StarlingVotersMissing
        expr: 'avg by (instance) (starling_voter_up) <= 0.5'
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'Too few voters answer {{ $labels.instance }}: users of its pools of servers cannot log in.'
      - alert: StarlingVoterDown
        expr: 'min by (voter) (starling_voter_up) == 0'
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The voter {{ $labels.voter }} does not answer a node, or its name is misspelt. The loss of another voter may stop all logins.'
      - alert: StarlingSettingsDiffer
        expr: 'starling_director_differences > 0'
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Other nodes have other settings for pools of servers than {{ $labels.instance }}. The command "imapd upstream status" names them.'
      - alert: StarlingWebhookLate
        expr: 'max by (group) (starling_events_lag_seconds) > 600'
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.group }} has not handled events for {{ $value | humanizeDuration }}: the receiver is down or too slow, or the group is paused.'
      - alert: StarlingWebhookRefused
        expr: 'max by (group, shard) (starling_events_dead_letters) > 0'
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.group }} could not handle {{ $value }} events. The command "imapd events dead list" shows them.'
      - alert: StarlingWatchFails
        expr: 'sum(starling_watch_failing) > 0'
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} watched accounts cannot be read. The command "imapd events watches --failing" shows why.'
      - alert: StarlingNoticesFail
        expr: 'sum by (kind) (rate(starling_push_notices_total{result=~"delayed|failed"}[15m])) > sum by (kind) (rate(starling_push_notices_total{result="sent"}[15m]))'
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'Most notices for phones of the kind {{ $labels.kind }} are not accepted. The log has the answer of the server.'
      - alert: StarlingNodeAlone
        expr: 'starling_cluster_alone == 1'
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} reaches no other node, so its clients see changes from other nodes late. Its log gives the reason.'
      - alert: StarlingNodeMissing
        expr: 'starling_cluster_members < scalar(count(up{job="starling"}))'
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} sees only {{ $value }} nodes of its cluster.'
      - alert: StarlingStreamBroken
        expr: 'starling_lane_sending == 0 or starling_lane_receiving == 0'
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'There is no stream between {{ $labels.instance }} and {{ $labels.peer }}, so changes arrive late: port 7947 may be blocked.'
