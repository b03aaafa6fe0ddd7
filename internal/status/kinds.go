// Package status finds the current problems of a node, and joins those of all nodes in one summary.
// "imapd status", the console's overview and the packaged alerts all show its results
// (docs/internals/design/status.md#one-list-of-problems).
//
// The package does no I/O. A node passes Facts to its Monitor, which returns a Report; Summarize
// joins the reports.
package status

import "time"

// A Kind is a class of problems with one remedy. Its values appear in JSON and in a metric's label,
// so they never change.
type Kind string

// The kinds of problems.
const (
	StoreUnavailable Kind = "store_unavailable"
	StoreFull        Kind = "store_full"
	StoreFault       Kind = "store_fault"
	StoreSlow        Kind = "store_slow"
	DiskLow          Kind = "disk_low"

	BackendUnreachable Kind = "backend_unreachable"
	BackendAddressDown Kind = "backend_address_down"
	ResolverFailing    Kind = "resolver_failing"
	ReturnDelayed      Kind = "return_delayed"
	BackendAmbiguous   Kind = "backend_ambiguous"
	BackendFailing     Kind = "backend_failing"
	BackendFull        Kind = "backend_full"
	UsersFailing       Kind = "users_failing"
	BackendStuck       Kind = "backend_stuck"
	UserLimit          Kind = "user_limit"
	BackendSlow        Kind = "backend_slow"
	UpstreamUnused     Kind = "upstream_unused"
	MasterRefused      Kind = "master_refused"
	MailboxesPolled    Kind = "mailboxes_polled"
	MailboxesUnwatched Kind = "mailboxes_unwatched"
	GrantFailing       Kind = "grant_failing"
	LoginSourceFailing Kind = "login_source_failing"

	QuorumLost     Kind = "quorum_lost"
	VoterDown      Kind = "voter_down"
	SettingsDiffer Kind = "settings_differ"
	MoveDelayed    Kind = "move_delayed"
	NodeAlone      Kind = "node_alone"
	NameConflict   Kind = "name_conflict"
	NodeMissing    Kind = "node_missing"
	NodeSilent     Kind = "node_silent"
	NodeOutdated   Kind = "node_outdated"
	NodeNotReady   Kind = "node_not_ready"
	LinkCut        Kind = "link_cut"
	ClockWrong     Kind = "clock_wrong"

	StageDown    Kind = "stage_down"
	StageFailing Kind = "stage_failing"
	StageSlow    Kind = "stage_slow"

	ClientsRefused      Kind = "clients_refused"
	LoginsQueued        Kind = "logins_queued"
	ReloadFailed        Kind = "reload_failed"
	FewFilesLeft        Kind = "few_files_left"
	PortsExhausted      Kind = "ports_exhausted"
	CertificateExpiring Kind = "certificate_expiring"
	MailDeferred        Kind = "mail_deferred"

	WatchFailing  Kind = "watch_failing"
	EventsLate    Kind = "events_late"
	DeadLetters   Kind = "dead_letters"
	DeviceFailing Kind = "device_failing"
	BackupDamaged Kind = "backup_damaged"
	BackupOld     Kind = "backup_old"
)

// The kinds of notes. They do not count as problems: any client can cause them, or nothing is broken.
const (
	BadCommands        Kind = "bad_commands"
	ClientStalled      Kind = "client_stalled"
	LoginsRefused      Kind = "logins_refused"
	LoginsSlow         Kind = "logins_slow"
	RestartNeeded      Kind = "restart_needed"
	LoginsDeferred     Kind = "logins_deferred"
	UnlistedProxy      Kind = "unlisted_proxy"
	UnknownClientsFail Kind = "unknown_clients_fail"
	RecipientRefused   Kind = "recipient_refused"
	NoIMAPListener     Kind = "no_imap_listener"
)

// A Severity says how urgent a problem is.
type Severity string

// The severities.
const (
	Critical Severity = "critical" // users cannot get their mail, or mail is at risk
	Warning  Severity = "warning"  // service is degraded, or will be
	Note     Severity = "note"     // does not count as a problem
)

// A class has the properties that all problems of a Kind share.
type class struct {
	kind     Kind
	severity Severity
	// grace is how long the problem is only a note, because it usually passes by itself.
	grace   time.Duration
	section string // of docs/troubleshooting.md
	impact  string
	remedy  string
}

// investigate is the remedy for a symptom whose error does not show what to change.
const investigate = `Run "imapd who USER" to see a user's errors, or "imapd trace --address ADDRESS" to watch a client. ` +
	`"imapd check-upstream --user USER" tests the user's backend.`

// classes lists causes before their usual consequences. Problems are shown in this order.
var classes = []class{{
	kind: StoreUnavailable, severity: Critical, section: "the-database-is-unavailable",
	impact: "Users with mail in this store get NO [UNAVAILABLE], and their new mail waits at the MTA.",
	remedy: "Restore access to the database, or to the storage for large messages. The nodes recover automatically.",
}, {
	kind: RecipientsInDoubt, severity: Critical, section: "mail-is-deferred-instead-of-bounced",
	impact: "Mail for these recipients stays in the MTA's queue, and bounces when it expires.",
	remedy: "Restore the mount, the setting or the user that the cause mentions.",
}, {
	kind: MigrationConflict, severity: Critical, section: "a-migrated-user-misses-mail",
	impact: "These users may not see all of their mail.",
	remedy: `Run "imapd who USER" to see where the user is served, and why.`,
}, {
	kind: StoreFull, severity: Critical, section: "the-disk-is-full",
	impact: "New mail waits at the MTA. Users can still read, but other changes may fail.",
	remedy: `Enlarge the file system, or free some space. In the embedded store, "imapd mail purge" does so.`,
}, {
	kind: StoreFault, severity: Critical, section: "the-store-reports-faults",
	impact: "Some commands have failed, and mail may be damaged.",
	remedy: `Check the node's log, and run "imapd check-store".`,
}, {
	kind: BackendUnreachable, severity: Critical, section: "a-backend-is-unreachable",
	impact: "Its users cannot log in or read mail. In a pool, they fail over to another backend.",
	remedy: "Start the backend, or fix its address, its TLS mode (tls) or the firewall.",
}, {
	kind: UpstreamUnused, severity: Critical, section: "an-upstream-has-no-server-in-use",
	impact: "Its users cannot log in.",
	remedy: `Run "imapd upstream up BACKEND".`,
}, {
	kind: BackendFailing, severity: Critical, section: "a-backend-fails",
	impact: "Logins, commands or deliveries fail for its users.",
	remedy: "Check the backend's log. The usual causes are its storage and its user database.",
}, {
	kind: QuorumLost, severity: Critical, section: "quorum-is-lost",
	impact: "Users of server pools cannot log in.",
	remedy: "Start the missing voters, or repair the network between them.",
}, {
	kind: PasswordsUnchecked, severity: Critical, section: "any-password-is-accepted",
	impact: "These logins get a temporary error, even with the right password.",
	remedy: "Let the backend check passwords, or give these users a password or nologin in the lookup.",
}, {
	kind: MasterUnchecked, severity: Critical, section: "app-passwords-are-refused",
	impact: "Logins with app passwords get a temporary error.",
	remedy: `Add "result_success = continue" to Dovecot's master passdb, without allow_nets. Other backends do not support app passwords.`,
}, {
	kind: PasswordProbesSkipped, severity: Warning, section: "any-password-is-accepted",
	impact: "If the backend stops checking passwords, Starling may not notice.",
	remedy: "Look for failed connections in the backend's log.",
}, {
	kind: LoginSourceFailing, severity: Critical, section: "a-login-source-fails",
	impact: "Its users cannot log in.",
	remedy: `Run "imapd auth test USER" to see the source's error.`,
}, {
	kind: GrantFailing, severity: Critical, section: "an-oauth-grant-fails",
	impact: "These users cannot log in once their tokens have expired. If the backend refuses the tokens, only the named protocols are affected.",
	remedy: "If the provider has revoked the grant, sign the user in again.",
}, {
	kind: NodeAlone, severity: Critical, section: "a-node-is-missing",
	impact: "Its clients see changes from other nodes with a delay.",
	remedy: "Start the other nodes. If they are running, check the gossip port (7946 by default, TCP and UDP) and the cluster key.",
}, {
	kind: BackupDamaged, severity: Critical, section: "a-backup-is-old-or-damaged",
	impact: "Mail may be missing after a restore.",
	remedy: `Run "imapd backup verify" to list the damaged files, and make a new backup in another directory.`,
}, {
	kind: StageDown, severity: Critical, section: "clients-fail-at-a-stage",
	impact: "Most users are affected.",
	remedy: investigate,
}, {
	kind: StageFailing, severity: Warning, section: "clients-fail-at-a-stage",
	impact: "Some users are affected.",
	remedy: investigate,
}, {
	// A killed node that returns at another address meets its old entry for some seconds.
	kind: NameConflict, severity: Warning, section: "two-nodes-have-one-name", grace: conflictWindow + 3*Interval,
	impact: "Cluster links to these nodes keep breaking, so changes arrive late.",
	remedy: "Give one of them a different cluster.name, and restart it.",
}, {
	kind: NodeMissing, severity: Warning, section: "a-node-is-missing",
	impact: "Its clients have to connect to other nodes.",
	remedy: "Start the node, or check its network and its cluster key. If it is retired, remove it from cluster.join and reload. " +
		`A node that is not listed there is reported for an hour, unless it was stopped by "imapd cluster leave".`,
}, {
	kind: LinkCut, severity: Warning, section: "a-cluster-link-is-cut",
	impact: "Clients of each node see changes from the other node with a delay.",
	remedy: "Check that the other node is running, and that both can reach each other's stream port (7947 by default).",
}, {
	kind: NodeSilent, severity: Warning, section: "a-node-does-not-answer",
	impact: "Its problems cannot be listed here.",
	remedy: `Run "imapd status" on that node, and check its log.`,
}, {
	kind: NodeOutdated, severity: Warning, section: "a-node-runs-an-older-version",
	impact: "Most of its problems cannot be listed here.",
	remedy: "Finish the upgrade.",
}, {
	kind: ClockWrong, severity: Warning, section: "a-clock-is-wrong",
	impact: "Deleted mail and removed users can expire early, and other nodes may ignore changes to backends that are made there.",
	remedy: "Correct the clock, and check its synchronisation (NTP).",
}, {
	kind: BackendStuck, severity: Warning, section: "a-backend-does-not-answer-commands",
	impact: "These users' commands hang or disconnect them, and they are not notified of new mail.",
	remedy: "Look for hanging storage, held locks or stopped processes on the backend, and for a firewall that drops connections.",
}, {
	kind: UsersFailing, severity: Warning, section: "a-backend-fails",
	impact: "Some of these users' logins, commands or deliveries fail.",
	remedy: "Check the backend's log. The usual causes are a full disk, wrong permissions and a damaged mailbox.",
}, {
	kind: BackendFull, severity: Warning, section: "a-backend-is-at-its-connection-limit",
	impact: "New logins wait or fail, and more mailboxes are polled.",
	remedy: "Check the backend's log. If it has reached a limit, raise it (Dovecot: process_limit; Courier: MAXPERIP, MAXDAEMONS).",
}, {
	kind: UserLimit, severity: Warning, section: "a-backend-is-at-its-connection-limit",
	impact: "These users' clients share connections, and more mailboxes are polled. " +
		"A login fails if all of the user's connections are busy, and always in relay mode.",
	remedy: "Raise the backend's per-user connection limit (Dovecot: mail_max_userip_connections).",
}, {
	kind: BackendSlow, severity: Warning, section: "a-backend-is-slow",
	impact: "Commands and notifications are delayed for its users.",
	remedy: "Check the backend's load and disks, and the network to it.",
}, {
	kind: BackendAddressDown, severity: Warning, section: "an-address-of-a-backend-is-down",
	impact: "Logins work as long as the other addresses do.",
	remedy: "Repair that machine, or remove its address from DNS or from the [[upstream]].",
}, {
	kind: ResolverFailing, severity: Warning, section: "the-resolver-fails",
	impact: "The node would miss a new address, and could not reach the backend after a restart.",
	remedy: "Repair the name servers in /etc/resolv.conf, or the network to them.",
}, {
	kind: ReturnDelayed, severity: Warning, section: "users-wait-for-their-earlier-backend",
	impact: "Their logins and their mail are deferred for up to two minutes.",
	remedy: "Wait.",
}, {
	kind: BackendAmbiguous, severity: Warning, section: "a-name-in-a-pool-has-several-addresses",
	impact: "Only the first address gets users. After it has failed, a user can be on two machines at once.",
	remedy: "List each machine in servers of the [[upstream]], and reload.",
}, {
	kind: StageSlow, severity: Warning, section: "a-stage-is-slow",
	impact: "These users have to wait, and their clients may time out.",
	remedy: investigate,
}, {
	kind: MasterRefused, severity: Warning, section: "the-master-user-is-refused",
	impact: "Watches and logins that need the master user fail. Clients that log in with their own passwords are not affected.",
	remedy: "Correct master_user and master_password, and reload.",
}, {
	kind: MailboxesUnwatched, severity: Warning, section: "mailboxes-are-not-watched", grace: 3 * Interval,
	impact: "Idle clients learn late of changes in these mailboxes.",
	remedy: `The node keeps reconnecting. Check the backend, and run "imapd who USER" for an affected user.`,
}, {
	kind: LoginsQueued, severity: Warning, section: "logins-are-queued", grace: 3 * Interval,
	impact: "New logins can be slow, or be refused temporarily.",
	remedy: "If this lasts, give the node more CPU time, or add a node.",
}, {
	kind: MailboxesPolled, severity: Warning, section: "mailboxes-are-only-polled",
	impact: "New mail in these mailboxes appears with a delay.",
	remedy: "Raise the backend's per-user connection limit (Dovecot: mail_max_userip_connections) " +
		"or watchers in the [[upstream]], or enable NOTIFY on the backend.",
}, {
	kind: StoreSlow, severity: Warning, section: "the-store-is-slow",
	impact: "Deliveries and flag changes are slow.",
	remedy: "Check the load on the disk or the database, and look for long-held locks.",
}, {
	kind: DiskLow, severity: Warning, section: "the-disk-is-full",
	impact: "On a full disk the node cannot store mail, buffer large messages or save its state.",
	remedy: "Free some space, or enlarge the file system.",
}, {
	kind: VoterDown, severity: Warning, section: "quorum-is-lost",
	impact: "If more voters fail, quorum is lost and users of server pools cannot log in.",
	remedy: "Start the voter, or correct its name in director.voters.",
}, {
	kind: SettingsDiffer, severity: Warning, section: "settings-differ-between-nodes",
	impact: "Depending on the node, logins may fail, or users may get a different backend, different mailbox names or no webhooks.",
	remedy: "Give all nodes the same settings, and reload them. Restart them if the reload says so.",
}, {
	kind: MoveDelayed, severity: Warning, section: "a-drain-or-a-move-does-not-finish",
	impact: "The old server goes on serving these users, so it must not be stopped yet.",
	remedy: `Wait, or interrupt the write with "imapd kick USER" or "imapd upstream down SERVER", which can duplicate mail. ` +
		`If the server's mount hangs, stop the server with "kill -9" first.`,
}, {
	// Each restart passes through this state.
	kind: NodeNotReady, severity: Warning, section: "a-node-takes-no-new-clients", grace: 3 * Interval,
	impact: "Load balancers send its clients to other nodes.",
	remedy: `Fix the cause. If the node is drained, undo that with "imapd cluster drain --off".`,
}, {
	kind: ClientsRefused, severity: Warning, section: "connections-are-refused",
	impact: "Some clients cannot connect.",
	remedy: investigate,
}, {
	kind: ReloadFailed, severity: Warning, section: "the-configuration-has-faults",
	impact: "The node keeps its previous settings, but may not start again until the file is corrected.",
	remedy: `Fix the errors that "imapd check-config" reports, and reload.`,
}, {
	kind: FewFilesLeft, severity: Warning, section: "connections-are-refused",
	impact: "At the limit, the node refuses new connections.",
	remedy: "Raise LimitNOFILE= in the systemd unit, and restart the node.",
}, {
	kind: PortsExhausted, severity: Warning, section: "a-node-has-no-free-local-ports",
	impact: "Further logins and deliveries to this backend fail. Connected clients stay.",
	remedy: "Widen net.ipv4.ip_local_port_range on the node, or add a node or a backend.",
}, {
	kind: CertificateExpiring, severity: Warning, section: "a-certificate-expires",
	impact: "Clients refuse an expired certificate.",
	remedy: "Renew the certificate. The node loads the new file automatically.",
}, {
	kind: MTAFailing, severity: Warning, section: "filters-cannot-send-mail",
	impact: "Mail that filters redirect is kept instead, at once or after up to an hour in the MTA's queue. " +
		"Vacation replies and notifications are not sent.",
	remedy: "Search the MTA's log for the reply, and check its restrictions and milters for mail from the node.",
}, {
	kind: FilterFailing, severity: Warning, section: "a-filter-fails",
	impact: "A script that fails keeps the mail, and files, forwards and answers nothing.",
	remedy: `"imapd sieve list USER" shows the line. A change of the script ends this report.`,
}, {
	kind: MailDeferred, severity: Warning, section: "mail-waits-at-the-mta", grace: 30 * time.Minute,
	impact: "The mail waits in the MTA's queue.",
	remedy: `Search the node's log for "mail refused". The usual reasons are a full mailbox and a failing store or backend.`,
}, {
	kind: WatchFailing, severity: Warning, section: "a-watched-account-fails",
	impact: "Webhooks and push notifications miss these users' new mail until the watch works again.",
	remedy: `Run "imapd events watches --failing" to see the error of each account.`,
}, {
	kind: EventsLate, severity: Warning, section: "a-webhook-gets-no-events",
	impact: "Its events are queued, and will be sent later.",
	remedy: `Fix the receiver. If the group is paused, run "imapd events resume GROUP".`,
}, {
	kind: DeadLetters, severity: Warning, section: "a-webhook-gets-no-events",
	impact: "The receiver has missed these events.",
	remedy: `List the errors with "imapd events dead list" on a node that reports them, then redeliver or delete the events.`,
}, {
	kind: ListenerFailing, severity: Warning, section: "an-event-listener-fails",
	impact: "The listener misses events.",
	remedy: "Search the node's log for the listener's name, and check the program that has registered it.",
}, {
	kind: DeviceFailing, severity: Warning, section: "a-phone-gets-no-push-notifications",
	impact: "These devices get no push notifications.",
	remedy: `Run "imapd user device list USER", then test, resume or remove the device.`,
}, {
	kind: CleanupStopped, severity: Warning, section: "the-cleanup-has-stopped",
	impact: "Disk space is not freed. If this is the wrong database, users are missing mail.",
	remedy: "No action is needed, unless this is a copy of a database that is still in use.",
}, {
	kind: MigrationUnfinished, severity: Warning, section: "a-migration-is-unfinished",
	impact: "These users stay at the source, even if their route changes. The target may have an outdated copy.",
	remedy: `Run the same "imapd migrate" again, or give up with "imapd upstream move USER --back".`,
}, {
	kind: BackupOld, severity: Warning, section: "a-backup-is-old-or-damaged",
	impact: "Mail that has arrived since then cannot be restored.",
	remedy: `Check the job that runs "imapd backup".`,
}, {
	kind: RestartNeeded, severity: Note, section: "the-configuration-has-faults",
	impact: "The node still uses the previous values.",
	remedy: "Restart the node. In a cluster, restart one node at a time.",
}, {
	kind: NoIMAPListener, severity: Note, section: "the-configuration-has-faults",
	impact: "Mail clients cannot use IMAP on this node.",
	remedy: `If they should, add [[listen]] tables with the protocols "imap" and "imaps", and restart the node.`,
}, {
	kind: RecipientRefused, severity: Note, section: "mail-for-a-recipient-is-refused",
	impact: "The MTA returns this mail after a 5xx reply, and tries again after a 4xx reply.",
	remedy: `Check the account if it should get mail. "imapd who USER" lists its refusals.`,
}, {
	kind: UnlistedProxy, severity: Note, section: "connections-are-refused",
	impact: "Clients that connect through this address fail.",
	remedy: "If this is your load balancer, add it to proxy_from in the [[listen]]. For LMTP, disable the PROXY protocol.",
}, {
	kind: UnknownClientsFail, severity: Note, section: "clients-fail-at-a-stage",
	impact: "This is typical of scanners and password guessing. No known user is affected.",
	remedy: `If these are your users, "imapd trace --address ADDRESS" shows their connections.`,
}, {
	kind: LoginsDeferred, severity: Note, section: "a-user-cannot-log-in",
	impact: "The client received NO [UNAVAILABLE], and will retry.",
	remedy: "The password is not the problem. If this continues, check the node's log.",
}, {
	kind: ClientStalled, severity: Note, section: "a-client-does-not-read",
	impact: "Mail is delayed for this client only.",
	remedy: `Check the device and its network. "imapd who USER" shows the connection.`,
}, {
	kind: BadCommands, severity: Note, section: "a-client-sends-bad-commands",
	impact: "Only this client's commands are rejected.",
	remedy: `"imapd trace USER" or "imapd trace --address ADDRESS" shows its commands.`,
}, {
	kind: LoginsRefused, severity: Note, section: "a-user-cannot-log-in",
	impact: "Only this client is affected.",
	remedy: `Check the password in the user's mail client. "imapd who USER" shows the reason for each refusal. ` +
		`If the backend knows its users without a domain, set strip_domain in the [[upstream]].`,
}, {
	kind: LoginsSlow, severity: Note, section: "a-stage-is-slow",
	impact: "The user has to wait, and the client may time out.",
	remedy: `Check the backend or the login source. Dovecot delays all logins after wrong passwords, ` +
		`unless its login_trusted_networks lists the nodes.`,
}}

// rank returns the position of a kind in classes. Kinds of later versions come last.
func rank(kind Kind) int {
	for i := range classes {
		if classes[i].kind == kind {
			return i
		}
	}
	return len(classes)
}

// classOf returns the class of a kind of this version.
func classOf(kind Kind) *class { return &classes[rank(kind)] }
