package node

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// mayGrow has the functions whose work in the store may grow with the number of users, with the reasons.
var mayGrow = map[string]string{
	"push.(*Service).review":            "checks the users of all devices, once an hour",
	"sharing.(*Watcher)":                "keeps all rights in memory, and reads them after a start or lost events",
	"records.(*Store).SearchUsers":      "a part of a name has no index; the database returns one page",
	"node.(*domainUse).get":             "a domain has no index; at most once a minute, for a recipient without a domain",
	"node.(*Server).pruneFilterHistory": "removes the expired keys of all filters, every few hours",
	"search.(*Indexer).catchUp":         "looks at all mailboxes when the index is new, or has lost events",
	"sqlite.(*Store).measureFeed":       "adds up the size of the feed, once after a start",
	"sqlite.(*Store).SetSharedQuota":    "finds the users of a domain that gets a quota",
}

// unmeasured has the operations that the test leaves out, by the reason.
var unmeasured = map[string]string{
	"concerns all users, or the whole store": `ListQuotas ListRemoved ListGroups ListSharedQuotas RenameDomain ListGrants
		ListWatches CheckStore Erase ResumeCleanup StoreFormat BackUp BackupChecked RestoreUserFrom`,
	"needs shards": "MoveAccount ShardOf",
	"needs backends": `CheckGrant GetAccessToken PutGrant RemoveGrant ListServers ChangeServer GetDrainWait GetWithdrawal ServerOf MoveToServer
		DropDecisions BeginMigration ListMigrations ExplainMigration CountMigrations ContinueMigration`,
	"concerns no user's rows": `Trace GetCluster Reload DrainDefaults Drain Admit Leave Rebalance ListKeys AddKey UseKey RemoveKey
		ChangeEventGroup RemoveEventGroup GetDead RedeliverDead RemoveDead ClaimScriptLink`,
	"is one request to the store, for an account or a mailbox": `accountOf listInfo create createFor subscribe unsubscribe
		deleteMailbox listImportParts addImportPart deleteImportPart changesSince adoptUIDs raiseModSeq changeFlags remove listRows`,
}

// TestWorkForOneUserDoesNotGrow does the same work among 100 and among 1,000 users. No statement may visit a
// row for each further user, or run once for each, except in the functions of mayGrow.
func TestWorkForOneUserDoesNotGrow(t *testing.T) {
	t.Parallel()
	const few, many = 100, 1000
	const stepsForRow = 3 // at least: read a column, compare it, and go on
	before := measureCrowd(t, few)
	after := measureCrowd(t, many)
	for sql, cost := range after.meter.costs {
		earlier := before.meter.costs[sql]
		if cost.steps-earlier.steps >= (many-few)*stepsForRow {
			t.Errorf("%d steps instead of %d:\n%s\n%s", cost.steps, earlier.steps, sql, cost.callers)
		}
		if cost.runs-earlier.runs >= (many-few)*9/10 {
			t.Errorf("%d runs instead of %d:\n%s\n%s", cost.runs, earlier.runs, sql, cost.callers)
		}
	}
	if after.meter.allowed-before.meter.allowed < many-few {
		t.Error("the meter does not notice the work that grows")
	}

	table, err := os.ReadFile("../admin/operations.go")
	after.must(err)
	for _, reason := range unmeasured {
		after.operations = append(after.operations, strings.Fields(reason)...)
	}
	for _, row := range regexp.MustCompile(`(?m)^\t(?:answers|lists|reports)\[(\w+)\]`).FindAllStringSubmatch(string(table), -1) {
		if !slices.Contains(after.operations, row[1]) {
			t.Errorf("add %s to a method of crowd, or to unmeasured", row[1])
		}
	}
}

// A statementCost is the work of one SQL statement.
type statementCost struct {
	runs    int
	steps   int    // of the longest run, so that the number of polls does not matter
	callers string // of that run
}

// A statementMeter measures the statements of an embedded store.
type statementMeter struct {
	mu      sync.Mutex
	costs   map[string]statementCost
	allowed int // the steps in functions of mayGrow
}

func (m *statementMeter) observe(sql string, steps int) {
	callers := callerNames()
	m.mu.Lock()
	defer m.mu.Unlock()
	for function := range mayGrow {
		if strings.Contains(callers, function) {
			m.allowed += steps
			return
		}
	}
	cost := m.costs[sql]
	cost.runs++
	if steps > cost.steps {
		cost.steps = steps
		cost.callers = callers
	}
	m.costs[sql] = cost
}

// callerNames returns the functions on the stack, one in each line.
func callerNames() string {
	stack := make([]uintptr, 100)
	frames := runtime.CallersFrames(stack[:runtime.Callers(3, stack)])
	var names strings.Builder
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		fmt.Fprintf(&names, "\t%s\n", frame.Function)
	}
	return names.String()
}

// A crowd is a site with many idle users, each with an alias, a device and a shared mailbox.
type crowd struct {
	*testSite
	meter      *statementMeter
	receiver   string       // the URL of ntfy and of the webhook
	notices    atomic.Int64 // requests to ntfy
	events     atomic.Int64 // requests to the webhook
	operations []string     // that have run
}

const crowdUser, crowdAdmin, crowdPassword = "ann@example.org", "root@example.org", "correct horse battery"

func measureCrowd(t *testing.T, users int) *crowd {
	c := &crowd{testSite: newTestSite(t), meter: &statementMeter{costs: make(map[string]statementCost)}}
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hook" {
			c.events.Add(1)
		} else {
			c.notices.Add(1)
		}
	}))
	defer receiver.Close()
	c.receiver = receiver.URL
	c.write("warning.txt", "From: help@example.org\nSubject: {{.Percent}} %\n\n{{.Usage}}\n")
	settings := c.configure(fmt.Sprintf(`
		auth.throttle = false
		quota.warning_message = "warning.txt"
		push.ntfy = ["%s"]
		webhook = [{ name = "crm", url = "%[1]s/hook", secret = "whsec_%s", kinds = ["messages.added"] }]
		console = { listen = "127.0.0.1:0", tls = false }`, c.receiver, strings.Repeat("A", 44)))
	settings.Listen = append(settings.Listen, config.Listen{Address: "127.0.0.1:0", Protocol: config.ProtocolLMTP})
	c.addIdleUsers(users)
	c.start(settings, Options{observeSQL: c.meter.observe})

	c.manageUser()
	c.manageMail()
	c.serveClients()
	c.runBackgroundJobs()
	c.removeUser()
	c.stop()
	return c
}

// addIdleUsers fills the store before the server starts.
func (c *crowd) addIdleUsers(count int) {
	ctx := c.t.Context()
	emptystore.Write(c.t, c.dir)
	store, err := sqlite.Open(ctx, sqlite.Options{
		Dir: c.dir, Publish: func([]mailbox.Event) {}, Log: zerolog.Nop(), Reserve: emptystore.SmallReserve, Readers: emptystore.FewReaders,
	})
	c.must(err)
	defer store.Close()
	devices := push.New(push.Options{Servers: []push.Server{{Kind: push.Ntfy, URL: c.receiver}}, Store: store, Entries: store})
	defer devices.Close()
	guest, err := store.AddUser(ctx, mailbox.User{Name: "guest@idle.example"}, nil)
	c.must(err)
	add := func(name string) error {
		u, err := store.AddUser(ctx, mailbox.User{Name: name, Aliases: []string{"alias." + name}}, nil)
		if err != nil {
			return err
		}
		_, err = devices.Add(ctx, u, push.Device{Kind: push.Ntfy, Topic: "idle", Folders: []string{mailbox.Inbox}})
		if err != nil {
			return err
		}
		inbox, err := store.Lookup(ctx, u.Account, mailbox.Inbox)
		if err != nil {
			return err
		}
		to := mailbox.Grantee{User: guest.Account}
		return store.ChangeRights(ctx, mailbox.RightsChange{Mailbox: inbox.ID, Owner: u.Account, To: to, Add: mailbox.RightRead})
	}
	var adding errgroup.Group
	adding.SetLimit(100) // they share commits
	for i := range count {
		adding.Go(func() error { return add(fmt.Sprintf("idle%d@idle.example", i)) })
	}
	c.must(adding.Wait())
}

func (c *crowd) do[Out any](o admin.Operation[Out]) Out {
	c.t.Helper()
	c.operations = append(c.operations, reflect.TypeOf(o).Name())
	out, err := c.Admin().Do(c.t.Context(), o)
	if err != nil {
		c.t.Errorf("%T: %v", o, err)
	}
	return out
}

func (c *crowd) each[Item any](o admin.Report[Item]) {
	c.t.Helper()
	c.operations = append(c.operations, reflect.TypeOf(o).Name())
	if err := c.Admin().Each(c.t.Context(), o, func(Item) {}); err != nil {
		c.t.Errorf("%T: %v", o, err)
	}
}

func (c *crowd) manageUser() {
	const user = crowdUser
	c.do(admin.NewUser{Name: crowdAdmin, Password: crowdPassword, Admin: true})
	c.do(admin.NewUser{Name: user})
	c.do(admin.ListUsers{Named: user})
	c.do(admin.ListUsers{Prefix: "an"})
	c.each(admin.ExportUsers{Named: user})
	c.do(admin.ImportUsers{Users: []auth.ListedUser{{Name: user, Admin: new(false)}}, Existing: auth.UpdateExisting, Typed: true})
	c.do(admin.SetPasswordHash{User: user, Hash: "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="})
	c.do(admin.RemovePassword{User: user})
	c.do(admin.SetPassword{User: user, Password: crowdPassword})
	c.do(admin.GetPasswordState{User: user})
	c.do(admin.LockUser{User: user})
	c.do(admin.CountLoggedOut{User: user})
	c.do(admin.SetDisabled{User: user})
	c.do(admin.SetAliases{User: user, Aliases: []string{"a@example.org"}})
	c.do(admin.AddAliases{User: user, Aliases: []string{"b@example.org"}})
	c.do(admin.RemoveAliases{User: user, Aliases: []string{"a@example.org"}})
	c.do(admin.AddAppPassword{User: user, Name: "phone"})
	c.do(admin.ListAppPasswords{User: user})
	c.do(admin.RevokeAppPassword{User: user, Name: "phone"})
	c.do(admin.FindOwner{Name: user})

	device := push.Device{Kind: push.Ntfy, Topic: "old", Folders: []string{mailbox.Inbox}}
	id := c.do(admin.AddDevice{User: user, Device: device}).ID
	c.do(admin.TestDevice{User: user, ID: id})
	c.do(admin.ListDevices{User: user})
	c.do(admin.ResumeDevices{User: user})
	c.do(admin.RemoveDevice{User: user, ID: id})
	c.do(admin.AddDevice{User: user, Device: device})

	// As with strip_domain, for which the route has the other users of an account on a backend.
	stripping := *c.Admin()
	stripping.LoginRoute = func(string) admin.LoginRoute { return admin.LoginRoute{BackendAccount: "mail/ann"} }
	_, err := stripping.Do(c.t.Context(), admin.GetLoginRoute{User: user})
	c.must(err)
	c.do(admin.GetLoginRoute{User: user})
}

func (c *crowd) manageMail() {
	const user = crowdUser
	scripts := admin.NewScriptSet(map[string]string{"main": "keep;"}, "main")
	c.do(admin.ImportScripts{User: user, Scripts: scripts, Digest: "1", Replace: true})
	c.do(admin.AdoptScripts{User: crowdAdmin, Scripts: scripts})
	c.do(admin.PutScript{User: user, Name: "other", Text: []byte("keep;")})
	c.do(admin.ActivateScript{User: user, Name: "other"})
	c.do(admin.DeleteScript{User: user, Name: "main"})
	c.do(admin.GetScripts{User: user})
	c.do(admin.GetForwardings{User: user})
	c.do(admin.GetSettings{User: user})
	c.do(admin.SetVacation{User: user})
	c.do(admin.SetForwarding{User: user})
	c.do(admin.StopForwardings{User: user})
	c.each(admin.ListScripts{User: user})
	c.do(admin.MarkScriptsExported{User: crowdAdmin})

	limits := &mailbox.QuotaLimits{Storage: admin.KeepLimit, Messages: 5, Mailboxes: admin.KeepLimit}
	c.do(admin.SetQuota{User: user, Changes: limits})
	c.do(admin.GetQuota{User: user})
	c.each(admin.Recount{Users: []string{user}})

	c.do(admin.ChangeMembers{Name: "$team", Add: []string{user}})
	c.do(admin.CreateShared{Domain: "example.org", Name: "Team"})
	c.do(admin.ChangeRights{User: crowdAdmin, Mailbox: mailbox.Inbox, Who: user, Add: "lr"})
	c.do(admin.ListRights{User: crowdAdmin})
	c.do(admin.EffectiveRights{User: crowdAdmin, Mailbox: mailbox.Inbox, Who: user})
	c.do(admin.AnswerOffer{User: user, Owner: crowdAdmin, Accept: true})
	c.do(admin.ListVacantRights{})
	for _, name := range []string{user, crowdAdmin} {
		offers := c.do(admin.ListOffers{User: name})
		u, err := c.local.User(c.t.Context(), name)
		c.must(err)
		if want := c.Admin().CurrentOffers(u); !slices.Equal(offers, want) {
			c.t.Errorf("%s has the offers %v, want %v", name, offers, want)
		}
	}
	c.do(admin.PrivateSeen{User: user, Mailbox: mailbox.Inbox, Private: new(true)})
	c.do(admin.ListMailboxes{User: user})
}

func (c *crowd) serveClients() {
	const user = crowdUser
	deliver := func(to string) error {
		return rawclient.Deliver(c.Addresses()["lmtp"], "Subject: news\r\n\r\ntext\r\n", to)
	}
	for _, unknown := range []string{"nobody@example.org", "nobody", "idle1"} {
		c.fails(deliver(unknown), "550")
	}
	client := c.logInByIMAP(user, crowdPassword)
	if client == nil || c.logInByIMAP("nobody@example.org", crowdPassword) != nil {
		c.t.Fatal("a login has the wrong result")
	}
	noticesBefore := c.notices.Load()
	for range 4 { // the last one causes a quota warning
		c.must(deliver(user))
	}
	testwait.Until(c.t, "the webhook and the device have heard of the mails", func() bool {
		return c.events.Load() >= 5 && c.notices.Load() > noticesBefore
	})
	for _, command := range []string{
		`LIST "" *`, "SELECT INBOX", "FETCH 1 BODY[]", "SEARCH TEXT news", "GETQUOTAROOT INBOX", "GETACL INBOX", "CREATE a",
		"MOVE 1 a", "RENAME a b", "DELETE b", `STORE 1 +FLAGS (\Deleted)`, "EXPUNGE",
	} {
		if _, ok := client.do("%s", command); !ok {
			c.t.Errorf("%s fails", command)
		}
	}
	c.each(admin.MailWork{Do: admin.MailSearch, User: user, Keys: "ALL"})
	c.each(admin.IndexWork{Do: admin.IndexStatus, User: user})
	c.each(admin.ListConnections{User: user})
	c.do(admin.ReportUser{User: user})
	c.do(admin.GetRemainingAccess{User: user})
	c.do(admin.ListLockouts{User: user})
	c.do(admin.Unlock{User: user})

	browser := c.logInToConsole(crowdAdmin, crowdPassword)
	for _, page := range []string{"/", "/users", "/users?search=ann&sort=storage", "/user?name=" + user, "/connections", "/account"} {
		if !browser.opens(page) {
			c.t.Errorf("%s does not open", page)
		}
	}
}

func (c *crowd) runBackgroundJobs() {
	c.bus.Lost()
	c.do(admin.GetStatus{})
	c.push.Failures(c.t.Context())
	c.each(admin.ListEventGroups{})
	c.each(admin.ListDead{Limit: 10})
	c.must(c.local.(interface{ Maintain(context.Context) error }).Maintain(c.t.Context()))
}

func (c *crowd) removeUser() {
	const renamed = "smith@example.org"
	c.do(admin.Disconnect{User: crowdUser})
	limits := &mailbox.QuotaLimits{Storage: 1 << 30, Messages: admin.KeepLimit, Mailboxes: admin.KeepLimit}
	c.do(admin.SetSharedQuota{Name: "@example.org", Changes: limits})
	c.do(admin.RenameUser{User: crowdUser, To: renamed})
	c.do(admin.RemoveUser{User: renamed})
	c.do(admin.WasRemoved{User: crowdUser})
	c.do(admin.RestoreUser{User: renamed})
	c.do(admin.RemoveUser{User: renamed})
	c.do(admin.DeleteRemoved{User: renamed})
	c.do(admin.RemoveSharedQuota{Name: "@example.org"})
}
