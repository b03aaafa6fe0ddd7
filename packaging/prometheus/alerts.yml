# Alert rules for Prometheus (rule_files). They expect that the job that reads Starling's metrics is
# named "starling". There is one rule for each kind of problem that "imapd status" lists; that
# command also gives the cause and the users affected. Problems that a single client can have caused
# (starling_problem_isolated) raise no alert.
groups:
  - name: starling
    rules:
      - alert: StarlingDown
        expr: 'up{job="starling"} == 0'
        for: 1m
        labels: { severity: critical, kind: node_silent }
        annotations:
          summary: '{{ $labels.instance }} does not answer: the node is down, or its admin listener is unreachable.'
          runbook: docs/troubleshooting.md#a-node-does-not-answer
      # With service discovery, a pod that does not run is no target, and has no series "up". An
      # uninstallation looks the same, so the alert ends after an hour, unless kube-state-metrics
      # shows a StatefulSet that should have pods.
      - alert: StarlingGone
        expr: >-
          (
            count by (namespace) (last_over_time(up{job="starling"}[1h]))
            or count by (namespace) (last_over_time(up{job="starling"}[1d]))
              and on (namespace) kube_statefulset_replicas{statefulset=~".*starling.*"} > 0
          ) unless on (namespace) up{job="starling"}
        for: 2m
        labels: { severity: critical, kind: node_silent }
        annotations:
          summary: 'No node is running: Prometheus has lost all targets of Starling.'
          runbook: docs/troubleshooting.md#no-node-is-running
      - alert: StarlingStoreTrouble
        expr: 'starling_problem{kind="store_full"}'
        for: 1m
        labels: { severity: critical, kind: store_full }
        annotations:
          summary: '{{ $labels.instance }} cannot store mail, because the disk is full.'
          runbook: docs/troubleshooting.md#the-disk-is-full
      - alert: StarlingDiskLow
        expr: 'starling_problem{kind="disk_low"}'
        for: 5m
        labels: { severity: warning, kind: disk_low }
        annotations:
          summary: 'The file system with {{ $labels.subject }} on {{ $labels.instance }} is nearly full.'
          runbook: docs/troubleshooting.md#the-disk-is-full
      - alert: StarlingStoreUnavailable
        expr: 'starling_problem{kind="store_unavailable"}'
        for: 1m
        labels: { severity: critical, kind: store_unavailable }
        annotations:
          summary: '{{ $labels.instance }} cannot use its database, so clients get NO [UNAVAILABLE].'
          runbook: docs/troubleshooting.md#the-database-is-unavailable
      - alert: StarlingStoreFault
        expr: 'starling_problem{kind="store_fault"}'
        labels: { severity: critical, kind: store_fault }
        annotations:
          summary: '{{ $labels.instance }} has hit a bug or a storage error. Check its log.'
          runbook: docs/troubleshooting.md#the-store-reports-faults
      - alert: StarlingStoreSlow
        expr: 'starling_problem{kind="store_slow"}'
        for: 10m
        labels: { severity: warning, kind: store_slow }
        annotations:
          summary: 'The p99 latency of writes on {{ $labels.instance }} is above 250 ms: its disk or database is slow.'
          runbook: docs/troubleshooting.md#the-store-is-slow
      - alert: StarlingCertificateExpires
        expr: 'starling_problem{kind="certificate_expiring"}'
        for: 1h
        labels: { severity: warning, kind: certificate_expiring }
        annotations:
          summary: 'The certificate {{ $labels.subject }} of {{ $labels.instance }} expires soon, or has expired.'
          runbook: docs/troubleshooting.md#a-certificate-expires
      - alert: StarlingRecipientsInDoubt
        expr: 'starling_problem{kind="recipients_in_doubt"}'
        labels: { severity: critical, kind: recipients_in_doubt }
        annotations:
          summary: '{{ $labels.instance }} defers mail, because a volume or a setting seems to be missing.'
          runbook: docs/troubleshooting.md#mail-is-deferred-instead-of-bounced
      - alert: StarlingCleanupStopped
        expr: 'starling_problem{kind="cleanup_stopped"}'
        labels: { severity: warning, kind: cleanup_stopped }
        annotations:
          summary: '{{ $labels.instance }} has stopped removing deleted mail, because its database or its clock may be wrong.'
          runbook: docs/troubleshooting.md#the-cleanup-has-stopped
      - alert: StarlingMigrationConflict
        expr: 'starling_problem{kind="migration_conflict"}'
        labels: { severity: critical, kind: migration_conflict }
        annotations:
          summary: '{{ $labels.instance }} has migrated users who may not see all of their mail.'
          runbook: docs/troubleshooting.md#a-migrated-user-misses-mail
      - alert: StarlingMigrationUnfinished
        expr: 'starling_problem{kind="migration_unfinished"}'
        labels: { severity: warning, kind: migration_unfinished }
        annotations:
          summary: 'A migration on {{ $labels.instance }} has failed or was interrupted.'
          runbook: docs/troubleshooting.md#a-migration-is-unfinished
      - alert: StarlingBackupOld
        expr: 'starling_problem{kind="backup_old"}'
        labels: { severity: warning, kind: backup_old }
        annotations:
          summary: 'The last backup of {{ $labels.instance }} is more than two days old.'
          runbook: docs/troubleshooting.md#a-backup-is-old-or-damaged
      - alert: StarlingBackupDamaged
        expr: 'starling_problem{kind="backup_damaged"}'
        labels: { severity: critical, kind: backup_damaged }
        annotations:
          summary: 'A backup of {{ $labels.instance }} is damaged. Run "imapd backup verify" to list the files.'
          runbook: docs/troubleshooting.md#a-backup-is-old-or-damaged
      - alert: StarlingMailWaits
        expr: 'starling_problem{kind="mail_deferred"}'
        labels: { severity: warning, kind: mail_deferred }
        annotations:
          summary: '{{ $labels.instance }} has been deferring mail for 30 minutes: mailboxes are full, or the store or a backend is failing.'
          runbook: docs/troubleshooting.md#mail-waits-at-the-mta
      - alert: StarlingFiltersCannotSend
        expr: 'starling_problem{kind="mta_failing"}'
        for: 5m
        labels: { severity: warning, kind: mta_failing }
        annotations:
          summary: 'The MTA in sieve.smtp takes no redirects or vacation replies from {{ $labels.instance }}. Run "imapd status" to see its reply.'
          runbook: docs/troubleshooting.md#filters-cannot-send-mail
      - alert: StarlingSiteRulesFail
        expr: 'starling_problem{kind="filter_failing"}'
        for: 5m
        labels: { severity: warning, kind: filter_failing }
        annotations:
          summary: 'The Sieve rules in sieve.before or sieve.after have failed for a mail on {{ $labels.instance }}. Run "imapd status" to see the line.'
          runbook: docs/troubleshooting.md#a-filter-fails
      - alert: StarlingStageDown
        expr: 'starling_problem{kind="stage_down"}'
        for: 2m
        labels: { severity: critical, kind: stage_down }
        annotations:
          summary: 'Most attempts fail or hang on {{ $labels.instance }}: {{ $labels.subject }}.'
          runbook: docs/troubleshooting.md#clients-fail-at-a-stage
      - alert: StarlingProblemEscalated
        expr: 'starling_problem_escalated'
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The problem {{ $labels.kind }} on {{ $labels.instance }} has become critical. Run "imapd status" for details.'
          runbook: docs/troubleshooting.md
      - alert: StarlingStageFails
        expr: 'starling_problem{kind="stage_failing"} unless starling_problem_isolated'
        for: 5m
        labels: { severity: warning, kind: stage_failing }
        annotations:
          summary: 'Attempts fail for several clients of {{ $labels.instance }}: {{ $labels.subject }}.'
          runbook: docs/troubleshooting.md#clients-fail-at-a-stage
      - alert: StarlingStageSlow
        expr: 'starling_problem{kind="stage_slow"} unless starling_problem_isolated'
        for: 5m
        labels: { severity: warning, kind: stage_slow }
        annotations:
          summary: 'Attempts take seconds for several users of {{ $labels.instance }}: {{ $labels.subject }}.'
          runbook: docs/troubleshooting.md#a-stage-is-slow
      - alert: StarlingClientsRefused
        expr: 'starling_problem{kind="clients_refused"} unless starling_problem_isolated'
        labels: { severity: warning, kind: clients_refused }
        annotations:
          summary: '{{ $labels.instance }} refuses {{ $labels.subject }} connections, because of a limit such as imap.max_connections, or an invalid PROXY header.'
          runbook: docs/troubleshooting.md#connections-are-refused
      - alert: StarlingReloadFailed
        expr: 'starling_problem{kind="reload_failed"}'
        for: 10m
        labels: { severity: warning, kind: reload_failed }
        annotations:
          summary: 'The last reload of {{ $labels.instance }} failed. It keeps its previous settings, but may not start again until the file is corrected.'
          runbook: docs/troubleshooting.md#the-configuration-has-faults
      - alert: StarlingFewFilesLeft
        expr: 'starling_problem{kind="few_files_left"}'
        for: 5m
        labels: { severity: warning, kind: few_files_left }
        annotations:
          summary: '{{ $labels.instance }} uses more than 80 % of its open file limit. Raise LimitNOFILE= in its systemd unit.'
          runbook: docs/troubleshooting.md#connections-are-refused
      - alert: StarlingPortsExhausted
        expr: 'starling_problem{kind="ports_exhausted"}'
        for: 1m
        labels: { severity: warning, kind: ports_exhausted }
        annotations:
          summary: '{{ $labels.instance }} has no free local port for connections to {{ $labels.subject }}.'
          runbook: docs/troubleshooting.md#a-node-has-no-free-local-ports
      - alert: StarlingPasswordsUnchecked
        expr: 'sum by (namespace, subject) (starling_problem{kind="passwords_unchecked"})'
        for: 1m
        labels: { severity: critical, kind: passwords_unchecked }
        annotations:
          summary: '{{ $labels.subject }} accepts any password, so Starling refuses these logins.'
          runbook: docs/troubleshooting.md#any-password-is-accepted
      - alert: StarlingMasterUnchecked
        expr: 'sum by (namespace, subject) (starling_problem{kind="master_unchecked"})'
        for: 1m
        labels: { severity: critical, kind: master_unchecked }
        annotations:
          summary: '{{ $labels.subject }} may admit its master user for locked users, so Starling refuses app passwords.'
          runbook: docs/troubleshooting.md#app-passwords-are-refused
      - alert: StarlingPasswordProbesSkipped
        expr: 'sum by (namespace, subject) (starling_problem{kind="password_probes_skipped"})'
        for: 15m
        labels: { severity: warning, kind: password_probes_skipped }
        annotations:
          summary: 'Starling may not notice if {{ $labels.subject }} stops checking passwords.'
          runbook: docs/troubleshooting.md#any-password-is-accepted
      - alert: StarlingLoginSourceFails
        expr: 'sum by (namespace, subject) (starling_problem{kind="login_source_failing"} unless starling_problem_isolated)'
        for: 5m
        labels: { severity: critical, kind: login_source_failing }
        annotations:
          summary: 'The login source {{ $labels.subject }} is failing, so its users cannot log in.'
          runbook: docs/troubleshooting.md#a-login-source-fails
      - alert: StarlingUpstreamDown
        expr: 'label_replace(starling_upstream_up == 0, "subject", "$1", "upstream", "(.*)") or sum by (namespace, subject) (starling_problem{kind="upstream_unused"})'
        for: 1m
        labels: { severity: critical, kind: upstream_unused }
        annotations:
          summary: 'The [[upstream]] {{ $labels.subject }} is down, or all its backends are drained or marked down.'
          runbook: docs/troubleshooting.md#an-upstream-has-no-server-in-use
      - alert: StarlingServerDown
        expr: 'sum by (namespace, subject) (starling_problem{kind="backend_unreachable"})'
        for: 1m
        labels: { severity: critical, kind: backend_unreachable }
        annotations:
          summary: 'The backend {{ $labels.subject }} is unreachable from {{ $value }} nodes.'
          runbook: docs/troubleshooting.md#a-backend-is-unreachable
      - alert: StarlingServerFails
        expr: 'sum by (namespace, subject) (starling_problem{kind="backend_failing"})'
        for: 3m
        labels: { severity: critical, kind: backend_failing }
        annotations:
          summary: 'The backend {{ $labels.subject }} answers, but logins, commands or deliveries fail.'
          runbook: docs/troubleshooting.md#a-backend-fails
      - alert: StarlingUsersFail
        expr: 'sum by (namespace, subject) (starling_problem{kind="users_failing"} unless starling_problem_isolated)'
        for: 5m
        labels: { severity: warning, kind: users_failing }
        annotations:
          summary: 'The backend {{ $labels.subject }} returns internal errors for some users; its disk may be full. Run "imapd status" to list the users.'
          runbook: docs/troubleshooting.md#a-backend-fails
      - alert: StarlingServerStuck
        expr: 'sum by (namespace, subject) (starling_problem{kind="backend_stuck"} unless starling_problem_isolated)'
        for: 5m
        labels: { severity: warning, kind: backend_stuck }
        annotations:
          summary: 'The backend {{ $labels.subject }} leaves commands unanswered for seconds.'
          runbook: docs/troubleshooting.md#a-backend-does-not-answer-commands
      - alert: StarlingServerAddressDown
        expr: 'sum by (namespace, subject) (starling_problem{kind="backend_address_down"} unless starling_problem_isolated)'
        for: 15m
        labels: { severity: warning, kind: backend_address_down }
        annotations:
          summary: 'An address of the backend {{ $labels.subject }} accepts no connections. Run "imapd status" to see which.'
          runbook: docs/troubleshooting.md#an-address-of-a-backend-is-down
      - alert: StarlingServerFull
        expr: 'sum by (namespace, subject) (starling_problem{kind="backend_full"} unless starling_problem_isolated)'
        for: 5m
        labels: { severity: warning, kind: backend_full }
        annotations:
          summary: 'The backend {{ $labels.subject }} is at a connection limit.'
          runbook: docs/troubleshooting.md#a-backend-is-at-its-connection-limit
      - alert: StarlingUserLimit
        expr: 'sum by (namespace, subject) (starling_problem{kind="user_limit"} unless starling_problem_isolated)'
        for: 10m
        labels: { severity: warning, kind: user_limit }
        annotations:
          summary: 'Users are at the connection limit of the backend {{ $labels.subject }}. Run "imapd status" to list the users.'
          runbook: docs/troubleshooting.md#a-backend-is-at-its-connection-limit
      - alert: StarlingServerSlow
        expr: 'sum by (namespace, subject) (starling_problem{kind="backend_slow"} unless starling_problem_isolated)'
        for: 5m
        labels: { severity: warning, kind: backend_slow }
        annotations:
          summary: 'The backend {{ $labels.subject }} takes more than 500 ms to answer.'
          runbook: docs/troubleshooting.md#a-backend-is-slow
      - alert: StarlingMasterRefused
        expr: 'sum by (namespace, subject) (starling_problem{kind="master_refused"})'
        for: 5m
        labels: { severity: warning, kind: master_refused }
        annotations:
          summary: 'The backend {{ $labels.subject }} refuses the master user.'
          runbook: docs/troubleshooting.md#the-master-user-is-refused
      - alert: StarlingMailboxesUnwatched
        expr: 'sum by (namespace, subject) (starling_problem{kind="mailboxes_unwatched"} unless starling_problem_isolated)'
        for: 5m
        labels: { severity: warning, kind: mailboxes_unwatched }
        annotations:
          summary: 'Open mailboxes of the [[upstream]] {{ $labels.subject }} are not watched, so idle clients learn late of new mail.'
          runbook: docs/troubleshooting.md#mailboxes-are-not-watched
      - alert: StarlingLoginsQueued
        expr: 'sum by (namespace, subject) (starling_problem{kind="logins_queued"})'
        for: 5m
        labels: { severity: warning, kind: logins_queued }
        annotations:
          summary: 'Logins are queued at {{ $labels.subject }}, for lack of CPU time or because of login_interval.'
          runbook: docs/troubleshooting.md#logins-are-queued
      - alert: StarlingMailboxesPolled
        expr: 'sum by (namespace, subject) (starling_problem{kind="mailboxes_polled"} unless starling_problem_isolated)'
        for: 10m
        labels: { severity: warning, kind: mailboxes_polled }
        annotations:
          summary: 'Mailboxes of the [[upstream]] {{ $labels.subject }} are only polled because of a connection limit, so new mail appears with a delay.'
          runbook: docs/troubleshooting.md#mailboxes-are-only-polled
      - alert: StarlingGrantFails
        expr: 'sum by (namespace, subject) (starling_problem{kind="grant_failing"})'
        for: 5m
        labels: { severity: critical, kind: grant_failing }
        annotations:
          summary: 'OAuth tokens for the [[upstream]] {{ $labels.subject }} cannot be renewed. Run "imapd status" to list the users.'
          runbook: docs/troubleshooting.md#an-oauth-grant-fails
      - alert: StarlingVotersMissing
        expr: 'starling_problem{kind="quorum_lost"}'
        for: 30s
        labels: { severity: critical, kind: quorum_lost }
        annotations:
          summary: '{{ $labels.instance }} has lost quorum: users of its server pools cannot log in.'
          runbook: docs/troubleshooting.md#quorum-is-lost
      - alert: StarlingVoterDown
        expr: 'sum by (namespace, subject) (starling_problem{kind="voter_down"})'
        for: 10m
        labels: { severity: warning, kind: voter_down }
        annotations:
          summary: 'The voter {{ $labels.subject }} is unreachable, or its name is misspelled. If another voter fails, quorum may be lost.'
          runbook: docs/troubleshooting.md#quorum-is-lost
      - alert: StarlingSettingsDiffer
        expr: 'starling_problem{kind="settings_differ"}'
        for: 10m
        labels: { severity: warning, kind: settings_differ }
        annotations:
          summary: 'The backends or server pool settings of {{ $labels.instance }} differ from those of other nodes.'
          runbook: docs/troubleshooting.md#settings-differ-between-nodes
      - alert: StarlingBackendAmbiguous
        expr: 'sum by (namespace, subject) (starling_problem{kind="backend_ambiguous"})'
        for: 15m
        labels: { severity: warning, kind: backend_ambiguous }
        annotations:
          summary: 'The name of {{ $labels.subject }} has several addresses. List each machine in the pool.'
          runbook: docs/troubleshooting.md#a-name-in-a-pool-has-several-addresses
      - alert: StarlingResolverFailing
        expr: 'sum by (namespace, subject) (starling_problem{kind="resolver_failing"})'
        for: 5m
        labels: { severity: warning, kind: resolver_failing }
        annotations:
          summary: 'The name of the backend {{ $labels.subject }} cannot be resolved, so its last known addresses are used.'
          runbook: docs/troubleshooting.md#the-resolver-fails
      - alert: StarlingReturnDelayed
        expr: 'sum by (namespace, subject) (starling_problem{kind="return_delayed"})'
        for: 5m
        labels: { severity: warning, kind: return_delayed }
        annotations:
          summary: 'Users who cannot use the backend {{ $labels.subject }} keep waiting for their earlier backend.'
          runbook: docs/troubleshooting.md#users-wait-for-their-earlier-backend
      - alert: StarlingMoveDelayed
        expr: 'sum by (namespace, subject) (starling_problem{kind="move_delayed"})'
        for: 10m
        labels: { severity: warning, kind: move_delayed }
        annotations:
          summary: 'A drain or a move is waiting for a write on {{ $labels.subject }}.'
          runbook: docs/troubleshooting.md#a-drain-or-a-move-does-not-finish
      - alert: StarlingWebhookLate
        expr: 'sum by (namespace, subject) (starling_problem{kind="events_late"})'
        for: 10m
        labels: { severity: warning, kind: events_late }
        annotations:
          summary: 'Events are queued for {{ $labels.subject }}: the receiver or search index is down or too slow, or the group is paused.'
          runbook: docs/troubleshooting.md#a-webhook-gets-no-events
      - alert: StarlingListenerFailing
        expr: 'starling_problem{kind="listener_failing"}'
        for: 5m
        labels: { severity: warning, kind: listener_failing }
        annotations:
          summary: 'The event listener {{ $labels.subject }} on {{ $labels.instance }} hangs, keeps failing or is too slow.'
          runbook: docs/troubleshooting.md#an-event-listener-fails
      - alert: StarlingWebhookRefused
        expr: 'sum by (namespace, subject) (starling_problem{kind="dead_letters"})'
        labels: { severity: warning, kind: dead_letters }
        annotations:
          summary: '{{ $labels.subject }} has dead letters. Run "imapd events dead list" to see them.'
          runbook: docs/troubleshooting.md#a-webhook-gets-no-events
      - alert: StarlingWatchFails
        expr: 'sum by (namespace, subject) (starling_problem{kind="watch_failing"})'
        for: 15m
        labels: { severity: warning, kind: watch_failing }
        annotations:
          summary: 'Watched accounts of the [[upstream]] {{ $labels.subject }} cannot be read. Run "imapd events watches --failing" to see why.'
          runbook: docs/troubleshooting.md#a-watched-account-fails
      - alert: StarlingNoticesFail
        expr: 'sum by (namespace, subject) (starling_problem{kind="device_failing"})'
        for: 30m
        labels: { severity: warning, kind: device_failing }
        annotations:
          summary: 'Push notifications via {{ $labels.subject }} fail for some devices. Run "imapd status" to list the users.'
          runbook: docs/troubleshooting.md#a-phone-gets-no-push-notifications
      - alert: StarlingNodeAlone
        expr: 'starling_problem{kind="node_alone"}'
        for: 1m
        labels: { severity: critical, kind: node_alone }
        annotations:
          summary: '{{ $labels.instance }} cannot reach any other node, so its clients see their changes with a delay.'
          runbook: docs/troubleshooting.md#a-node-is-missing
      - alert: StarlingNodeMissing
        expr: 'sum by (namespace, subject) (starling_problem{kind="node_missing"})'
        for: 2m
        labels: { severity: warning, kind: node_missing }
        annotations:
          summary: 'The node {{ $labels.subject }} is missing from the cluster.'
          runbook: docs/troubleshooting.md#a-node-is-missing
      - alert: StarlingNameConflict
        expr: 'sum by (namespace, subject) (starling_problem{kind="name_conflict"})'
        labels: { severity: warning, kind: name_conflict }
        annotations:
          summary: 'Two nodes have the name {{ $labels.subject }}.'
          runbook: docs/troubleshooting.md#two-nodes-have-one-name
      - alert: StarlingClockWrong
        expr: 'starling_problem{kind="clock_wrong"}'
        for: 5m
        labels: { severity: warning, kind: clock_wrong }
        annotations:
          summary: 'The clock of {{ $labels.instance }} differs from those of the other nodes, or has gone back by days.'
          runbook: docs/troubleshooting.md#a-clock-is-wrong
      - alert: StarlingNodeNotReady
        expr: 'starling_problem{kind="node_not_ready"}'
        for: 1h
        labels: { severity: warning, kind: node_not_ready }
        annotations:
          summary: '{{ $labels.instance }} does not accept new clients. It may still be drained after maintenance.'
          runbook: docs/troubleshooting.md#a-node-takes-no-new-clients
      - alert: StarlingNodeOutdated
        expr: 'starling_build_info unless on (job, instance) starling_problems'
        for: 1h
        labels: { severity: warning, kind: node_outdated }
        annotations:
          summary: '{{ $labels.instance }} runs the older version {{ $labels.version }}, for which these alerts do not fire.'
          runbook: docs/troubleshooting.md#a-node-runs-an-older-version
      - alert: StarlingStreamBroken
        expr: 'starling_problem{kind="link_cut"}'
        for: 1m
        labels: { severity: warning, kind: link_cut }
        annotations:
          summary: 'The cluster link between {{ $labels.instance }} and {{ $labels.subject }} is down or loses events, so changes are delayed. Port 7947 may be blocked.'
          runbook: docs/troubleshooting.md#a-cluster-link-is-cut
