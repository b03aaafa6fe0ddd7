package admin

// operations has a row for each request to the control socket: the route, the subcommand for the
// log, and the type of the operation. A new operation needs a row here, and a type with the method
// do or each.
//
// Programs and servers of the previous release know these requests. So change a route, a field or an
// answer over two releases.
var operations = []handler{
	answers[ListUsers]("GET /v1/users?named={named}&prefix={prefix}", ""),
	answers[NewUser]("POST /v1/users", "user add"),
	answers[SetPassword]("PUT /v1/users/{user}/password", "user passwd"),
	answers[SetPasswordHash]("PUT /v1/users/{user}/hash", "user passwd"),
	answers[RemovePassword]("DELETE /v1/users/{user}/password", "user passwd"),
	answers[SetDisabled]("PUT /v1/users/{user}/disabled", "user disable"),
	answers[GetPasswordState]("GET /v1/users/{user}/password", ""),
	answers[LockUser]("PUT /v1/users/{user}/lock", "user lock"),
	answers[GetLoginRoute]("GET /v1/users/{user}/login-route", ""),
	answers[SetAliases]("PUT /v1/users/{user}/aliases", "user aliases"),
	answers[AddAliases]("POST /v1/users/{user}/aliases", "user aliases"),
	answers[RemoveAliases]("DELETE /v1/users/{user}/aliases", "user aliases"),
	answers[ListAppPasswords]("GET /v1/users/{user}/app-passwords", ""),
	answers[AddAppPassword]("POST /v1/users/{user}/app-passwords", "user app-password add"),
	answers[RevokeAppPassword]("DELETE /v1/users/{user}/app-passwords", "user app-password revoke"),
	answers[ListDevices]("GET /v1/users/{user}/devices", ""),
	answers[AddDevice]("POST /v1/users/{user}/devices", "user device add"),
	answers[TestDevice]("POST /v1/users/{user}/devices/{id}/test", "user device test"),
	answers[ResumeDevices]("POST /v1/users/{user}/devices/resume", "user device resume"),
	answers[RemoveDevice]("DELETE /v1/users/{user}/devices/{id}", "user device remove"),
	answers[ImportUsers]("POST /v1/users/import", "user import"),
	lists[ExportUsers]("POST /v1/users/export?named={named}", "user export"),
	answers[RenameUser]("POST /v1/users/{user}/rename", "user rename"),
	answers[RenameDomain]("POST /v1/users/{user}/rename-domain", "user rename"),
	answers[RemoveUser]("DELETE /v1/users/{user}", "user remove"),
	answers[ListRemoved]("GET /v1/removed", ""),
	answers[WasRemoved]("GET /v1/removed/{user}", ""),
	answers[RestoreUser]("POST /v1/removed/{user}", "user restore"),
	answers[DeleteRemoved]("DELETE /v1/removed/{user}", "user remove"),
	answers[RestoreUserFrom]("POST /v1/backups/user", "user restore"),

	lists[ListScripts]("GET /v1/sieve", ""),
	answers[GetScripts]("GET /v1/users/{user}/sieve", ""),
	answers[GetForwardings]("GET /v1/users/{user}/forwardings", ""),
	answers[PutScript]("PUT /v1/users/{user}/sieve", "sieve put"),
	answers[ActivateScript]("PUT /v1/users/{user}/sieve/active", "sieve activate"),
	answers[DeleteScript]("DELETE /v1/users/{user}/sieve", "sieve delete"),
	answers[GetSettings]("GET /v1/users/{user}/settings", ""),
	answers[SetVacation]("PUT /v1/users/{user}/vacation", "user vacation"),
	answers[SetForwarding]("PUT /v1/users/{user}/forward", "user forward"),
	answers[StopForwardings]("DELETE /v1/users/{user}/forwardings", "sieve stop"),
	answers[FindOwner]("GET /v1/owner", ""),
	// The log already has a line for each user whose scripts these change.
	answers[ImportScripts]("POST /v1/users/{user}/sieve/import", ""),
	answers[ClaimScriptLink]("POST /v1/sieve/links", ""),
	answers[MarkScriptsExported]("POST /v1/users/{user}/sieve/exported", ""),
	answers[AdoptScripts]("POST /v1/users/{user}/sieve/adopt", ""),

	answers[ListGrants]("GET /v1/grants", ""),
	answers[CheckGrant]("POST /v1/grants/{user}/check", ""),
	answers[GetAccessToken]("POST /v1/grants/{user}/token", "check-upstream"),
	answers[PutGrant]("PUT /v1/grants/{user}", "oauth login"),
	answers[RemoveGrant]("DELETE /v1/grants/{user}", "oauth remove"),

	answers[GetQuota]("GET /v1/users/{user}/quota", ""),
	answers[ListQuotas]("GET /v1/user-quotas", ""),
	answers[SetQuota]("PUT /v1/users/{user}/quota", "quota set"),
	lists[Recount]("POST /v1/recount", "quota recount"),
	answers[ListSharedQuotas]("GET /v1/quotas", ""),
	answers[SetSharedQuota]("PUT /v1/quotas/{name}", "quota set"),
	answers[RemoveSharedQuota]("DELETE /v1/quotas/{name}", "quota set"), // removes all limits

	answers[ListRights]("GET /v1/users/{user}/rights", ""),
	answers[ChangeRights]("PUT /v1/users/{user}/rights", "acl set"),
	answers[EffectiveRights]("POST /v1/users/{user}/effective-rights", ""),
	answers[ListVacantRights]("GET /v1/vacant-rights", ""),
	answers[ListOffers]("GET /v1/users/{user}/offers", ""),
	answers[AnswerOffer]("PUT /v1/users/{user}/offers", "acl accept or decline"),
	answers[ListGroups]("GET /v1/members", ""),
	answers[ChangeMembers]("PUT /v1/members/{name}", "acl group"),
	answers[CreateShared]("POST /v1/shared", "mailbox create"),
	answers[PrivateSeen]("PUT /v1/users/{user}/seen", "mailbox seen"),

	lists[CheckStore]("POST /v1/check", "check-store"),
	answers[Erase]("POST /v1/erase", ""), // a part of other commands
	answers[ResumeCleanup]("POST /v1/cleanup/resume", "resume-cleanup"),
	answers[StoreFormat]("POST /v1/format", "store-format"),
	answers[BackUp]("POST /v1/backups", "backup"),
	answers[BackupChecked]("POST /v1/backups/checked", "backup verify"),
	lists[MoveAccount]("POST /v1/users/{user}/move", "account move"),
	answers[ShardOf]("GET /v1/users/{user}/shard", ""),
	reports[IndexWork]("POST /v1/index", "index"),

	lists[ListConnections]("GET /v1/connections", ""),
	answers[Disconnect]("DELETE /v1/connections", "kick"),
	answers[CountLoggedOut]("GET /v1/users/{user}/logged-out", ""),
	answers[GetRemainingAccess]("GET /v1/users/{user}/remaining-access", ""),
	answers[ReportUser]("GET /v1/users/{user}/report", ""),
	reports[Trace]("POST /v1/trace", "trace"),
	answers[ListLockouts]("GET /v1/lockouts", ""),
	answers[Unlock]("DELETE /v1/lockouts", "auth unlock"),

	answers[ListServers]("GET /v1/servers", ""),
	answers[ChangeServer]("PUT /v1/servers", "upstream"),
	answers[GetDrainWait]("POST /v1/servers/drain-wait", ""),
	answers[GetWithdrawal]("POST /v1/servers/withdrawal", ""),
	answers[ServerOf]("GET /v1/users/{user}/server", ""),
	answers[MoveToServer]("PUT /v1/users/{user}/server", "upstream move"),
	answers[DropDecisions]("POST /v1/dropped-decisions", "upstream move"), // --back
	reports[BeginMigration]("POST /v1/migrations", "migrate"),
	lists[ListMigrations]("POST /v1/migration-records", ""),
	answers[ExplainMigration]("POST /v1/migration-records/effect", ""),
	answers[CountMigrations]("GET /v1/migration-records/count", ""),
	answers[ContinueMigration]("PUT /v1/migrations", ""), // the node logs pauses and switches

	answers[GetStatus]("GET /v1/status", ""),
	answers[GetCluster]("GET /v1/cluster", ""),
	answers[Reload]("POST /v1/reload", "reload"),
	answers[DrainDefaults]("GET /v1/drain", ""),
	reports[Drain]("POST /v1/drain", "cluster drain"),
	answers[Admit]("DELETE /v1/drain", "cluster drain"), // --off
	reports[Leave]("POST /v1/leave", "cluster leave"),
	reports[Rebalance]("POST /v1/rebalance", "cluster rebalance"),
	answers[ListKeys]("GET /v1/cluster/keys", ""),
	answers[AddKey]("POST /v1/cluster/keys", "cluster keys add"),
	answers[UseKey]("PUT /v1/cluster/keys/{fingerprint}", "cluster keys use"),
	answers[RemoveKey]("DELETE /v1/cluster/keys/{fingerprint}", "cluster keys remove"),

	lists[ListEventGroups]("GET /v1/events/groups", ""),
	lists[ListWatches]("GET /v1/events/watches", ""),
	answers[ChangeEventGroup]("PUT /v1/events/groups/{group}", "events"),
	answers[RemoveEventGroup]("DELETE /v1/events/groups/{group}", "events remove"),
	lists[ListDead]("GET /v1/events/dead?group={group}&limit={limit}", ""),
	answers[GetDead]("GET /v1/events/dead/{id}", ""),
	answers[RedeliverDead]("POST /v1/events/dead/redeliver", "events dead redeliver"),
	answers[RemoveDead]("POST /v1/events/dead/delete", "events dead delete"),

	reports[MailWork]("POST /v1/mail", "mail"),

	// For import and export. The log has one line for each: both begin with this request.
	answers[accountOf]("GET /v1/users/{user}/account", "import or export"),
	answers[ListMailboxes]("GET /v1/users/{user}/mailboxes", ""),
	answers[listInfo]("GET /v1/accounts/{account}/mailboxes", ""),
	answers[create]("POST /v1/accounts/{account}/mailboxes", ""),
	answers[createFor]("POST /v1/accounts/{account}/mailboxes/special", ""),
	answers[subscribe]("POST /v1/accounts/{account}/subscriptions", ""),
	answers[unsubscribe]("DELETE /v1/accounts/{account}/subscriptions", ""),
	answers[deleteMailbox]("DELETE /v1/accounts/{account}/mailboxes", ""),
	answers[listImportParts]("GET /v1/accounts/{account}/imports/{log}", ""),
	answers[addImportPart]("POST /v1/accounts/{account}/imports/{log}", ""),
	answers[deleteImportPart]("DELETE /v1/accounts/{account}/imports/{log}", ""),
	answers[changesSince]("POST /v1/mailboxes/{box}/changes", ""),
	answers[adoptUIDs]("PUT /v1/mailboxes/{box}/uids", ""),
	answers[raiseModSeq]("PUT /v1/mailboxes/{box}/modseq", ""),
	answers[changeFlags]("POST /v1/mailboxes/{box}/flags", ""),
	answers[remove]("POST /v1/mailboxes/{box}/expunge", ""),
	lists[listRows]("GET /v1/mailboxes/{box}/messages?from={from}", ""),
	{"GET /v1/mailboxes/{box}/messages/{uid}", "", nil, serveBody},
	{"POST /v1/mailboxes/{box}/messages", "", nil, serveAppend},
	{"POST /v1/sieve/test", "", nil, serveSimulate},
	{"POST /v1/deliver", "", nil, serveDeliver}, // the log already has a line for each delivery
}

// changesOneUser reports whether an operation completes although its caller has gone. These take a moment, but
// several commits.
func changesOneUser(operation any) bool {
	switch operation.(type) {
	case NewUser, RenameUser, RemoveUser, RestoreUser, DeleteRemoved:
	case SetPassword, SetPasswordHash, RemovePassword, SetDisabled, LockUser, AddAppPassword, RevokeAppPassword:
	case SetAliases, AddAliases, RemoveAliases, SetQuota, ChangeRights, CreateShared:
	default:
		return false
	}
	return true
}
