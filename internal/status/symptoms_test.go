package status

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
)

func symptom(protocol string, at clientstage.Stage, extent clientstage.Extent) clientstage.Symptom {
	return clientstage.Symptom{
		Protocol: protocol,
		Stage:    at,
		Extent:   extent,
		Users:    []string{"ada", "bob"},
		Err:      errors.New("the cause"),
		Address:  netip.MustParseAddr("192.0.2.1"),
		At:       noon,
	}
}

func TestSymptomsWithoutKnownCause(t *testing.T) {
	slow := symptom("pop3", clientstage.Login, clientstage.Many)
	slow.Slow = true
	limit := symptom("imap", clientstage.Accept, clientstage.Many)
	limit.Remedy = "Raise the limit."
	bounce := symptom("lmtp", clientstage.Delivery, clientstage.Many)
	bounce.Impact = "Mail bounces."
	for _, test := range []struct {
		symptom    clientstage.Symptom
		kinds, has string
	}{
		{symptom("imap", clientstage.TLS, clientstage.Most), "stage_down", "IMAP TLS handshakes fail for clients at the addresses of 2 users. 192.0.2.1: the cause [imap tls]"},
		{symptom("lmtp", clientstage.Delivery, clientstage.Many), "stage_failing", `Run "imapd who ada"`},
		{symptom("imap", clientstage.Login, clientstage.Doubtful), "unknown_clients_fail (note)", "trace --address 192.0.2.1"},
		{symptom("imap", clientstage.ProxyHeader, clientstage.Doubtful), "unlisted_proxy (note)", "192.0.2.1 sends a PROXY header"},
		{symptom("imap", clientstage.ProxyHeader, clientstage.Isolated), "clients_refused", "cannot connect. true"},
		{slow, "stage_slow", "POP3 logins are slow"},
		{limit, "clients_refused", "Raise the limit."},
		{symptom("imap", clientstage.ProxyHeader, clientstage.Most), "clients_refused", "critical"},
		{symptom(clientstage.Admin, clientstage.Accept, clientstage.Most), "clients_refused", "critical"},
		{bounce, "stage_failing", "Mail bounces."},
	} {
		n := newTestNode(t)
		n.Symptoms = []clientstage.Symptom{test.symptom}
		if p := n.want(test.kinds)[0]; !strings.Contains(fmt.Sprint(p), test.has) {
			t.Errorf("%v lacks %q", p, test.has)
		}
	}
}

// TestKnownCauseExplainsSymptom: the symptom is no further problem, and ends with its cause.
func TestKnownCauseExplainsSymptom(t *testing.T) {
	n := newTestNode(t)
	n.Store.Errors = map[string]string{"": "down"}
	n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Login, clientstage.Most), symptom("imap", clientstage.TLS, clientstage.Many)}
	if p := n.want("store_unavailable, stage_failing")[0]; !slices.Equal(p.Stages, []string{"imap login"}) {
		t.Error(p.Stages)
	}
	n.Store.Errors = nil
	n.Symptoms = n.Symptoms[:1]
	n.after(time.Minute)
	n.want("")
	n.Symptoms[0].At = n.Time
	n.want("stage_down")
}

func TestUnrelatedCausesExplainNothing(t *testing.T) {
	n := newTestNode(t)
	b := backend(health.Status{Service: health.LMTP, State: health.Unreachable, Outcome: health.Refused})
	b.Symptoms.Errors = health.Refusals{Accounts: []string{"cat"}, Err: errors.New("broken")}
	n.Backends = []BackendFacts{b}
	n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Login, clientstage.Most)}
	n.want("backend_unreachable, stage_down, users_failing")
}

// TestOneUserMarksNoBackend: each of these is a warning, which the alerts ignore.
func TestOneUserMarksNoBackend(t *testing.T) {
	for _, users := range [][]string{{"ada"}, {"ada", "bob"}} {
		refusals := health.Refusals{Accounts: users, Err: errors.New("the cause")}
		slow := health.Symptoms{Slow: time.Second}
		if len(users) == 1 {
			slow.SlowOnlyFor = users[0]
		}
		for _, symptoms := range []health.Symptoms{{Errors: refusals}, {Stuck: refusals}, {Limited: refusals}, slow} {
			n := newTestNode(t)
			n.Backends = []BackendFacts{backend()}
			n.Backends[0].Symptoms = symptoms
			report := n.after(0)
			p := report.Problems[0]
			if p.Severity != Warning || p.Isolated != (len(users) == 1) || report.Backends[0].Faulty() == p.Isolated {
				t.Errorf("%v: %+v", users, report)
			}
		}
	}
}

func TestOneClientCannotMakeASourceCritical(t *testing.T) {
	n := newTestNode(t)
	n.Counters.Sources = map[string]Attempts{"ldap": {Failed: 7}}
	n.Faults = []ClientFault{{Kind: LoginsDeferred, Address: "192.0.2.1", Last: noon}}
	if p := n.want("login_source_failing, logins_deferred (note)")[0]; p.Severity != Warning || !p.Isolated {
		t.Errorf("one address: %+v", p)
	}
	n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Login, clientstage.Many)}
	n.Symptoms[0].Outcome = clientstage.Failed
	if p := n.want("login_source_failing")[0]; p.Severity != Critical || p.Isolated {
		t.Errorf("several users at one address: %+v", p)
	}
	n.Symptoms = nil
	n.Faults = append(n.Faults, ClientFault{Kind: LoginsDeferred, Address: "192.0.2.2", Last: noon})
	if p := n.want("login_source_failing")[0]; p.Severity != Critical || p.Isolated {
		t.Errorf("two addresses: %+v", p)
	}
}

// TestRecurrentCauseLastsUntilClientsSucceed: a server that crashes at each login greets now and then.
func TestRecurrentCauseLastsUntilClientsSucceed(t *testing.T) {
	n := newTestNode(t)
	down := backend(health.Status{Service: health.Submission, State: health.Unreachable, Outcome: health.Refused})
	n.Symptoms = []clientstage.Symptom{symptom("submission", clientstage.Login, clientstage.Most)}
	for _, inTheGap := range []string{"", "", "backend_unreachable", "backend_unreachable"} {
		n.Backends = []BackendFacts{down}
		n.after(40 * time.Second)
		n.Symptoms[0].At = n.Time
		n.want("backend_unreachable")
		n.Backends = nil
		n.after(Interval)
		for _, p := range n.want(inTheGap) {
			if !slices.Equal(p.Stages, []string{"submission login"}) {
				t.Error(p.Stages)
			}
		}
	}
	n.Symptoms = nil
	n.want("")
}

func TestSlowLoginsDoNotReviveAnOutage(t *testing.T) {
	n := newTestNode(t)
	for range 4 {
		n.Store.Errors = map[string]string{"": "connection refused"}
		n.after(40 * time.Second)
		n.want("store_unavailable")
		n.Store.Errors = nil
		n.after(Interval)
		n.want("")
	}
	n.after(time.Minute)
	slow := symptom("imap", clientstage.Login, clientstage.Many)
	slow.Slow = true
	slow.At = n.Time
	n.Symptoms = []clientstage.Symptom{slow}
	n.want("stage_slow")
}

func TestStuckIMAPServerExplainsOnlyIMAP(t *testing.T) {
	n := newTestNode(t)
	n.Backends = []BackendFacts{backend()}
	n.Backends[0].Symptoms.Stuck = health.Refusals{Accounts: []string{"ada", "bob"}, Err: errors.New("waiting")}
	n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Command, clientstage.Many), symptom("submission", clientstage.Command, clientstage.Most)}
	if p := n.want("stage_down, backend_stuck")[1]; !slices.Equal(p.Stages, []string{"imap command"}) {
		t.Error(p.Stages)
	}
}

func TestFullServerIsCriticalIfMostLoginsFail(t *testing.T) {
	for extent, want := range map[clientstage.Extent]Severity{clientstage.Many: Warning, clientstage.Most: Critical} {
		n := newTestNode(t)
		full := health.Status{Service: health.IMAP, State: health.Full, Outcome: health.Busy, Accounts: []string{"ada", "bob"}}
		n.Backends = []BackendFacts{backend(full)}
		n.Backends[0].Symptoms.Sessions = 1
		n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Login, extent)}
		if p := n.want("backend_full")[0]; p.Severity != want {
			t.Errorf("extent %d: %+v", extent, p)
		}
	}
}

func TestLikelyRemedies(t *testing.T) {
	n := newTestNode(t)
	n.Symptoms = []clientstage.Symptom{symptom("submission", clientstage.Command, clientstage.Most)}
	if p := n.want("stage_down")[0]; !strings.Contains(p.Remedy, "backend's submission log") {
		t.Error(p.Remedy)
	}
	n = newTestNode(t)
	n.Backends = []BackendFacts{backend()}
	n.Backends[0].Symptoms.Limited = health.Refusals{Accounts: []string{"ada", "bob"}, Err: errors.New("limit")}
	n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Login, clientstage.Most)}
	n.Symptoms[0].Outcome = clientstage.Refused
	for user, want := range map[string]string{"ada": "mail_max_userip_connections", "cat": "imapd who cat"} {
		n.Symptoms[0].Users = []string{user, "dan"}
		if p := n.want("stage_down, user_limit")[0]; !strings.Contains(p.Remedy, want) {
			t.Error(p.Remedy)
		}
	}
}

func TestRemediesForASubmissionServer(t *testing.T) {
	for want, status := range map[string]health.Status{
		"milter":     {Service: health.Submission, State: health.Suspect, Outcome: health.Failed},
		"send_proxy": {Service: health.Submission, State: health.Suspect, Outcome: health.Busy, Err: os.ErrDeadlineExceeded},
	} {
		if p := serviceProblem(new(backend()), status); !strings.Contains(p.Remedy, want) {
			t.Errorf("%q lacks %q", p.Remedy, want)
		}
	}
}

// TestCausesExplainOnlyTheirService: the other symptoms stay problems of their own.
func TestCausesExplainOnlyTheirService(t *testing.T) {
	dead := func(service health.Service) health.Status {
		return health.Status{Service: service, State: health.Unreachable, Outcome: health.Refused}
	}
	with := func(s health.Symptoms) Facts {
		b := backend()
		b.Symptoms = s
		return Facts{Backends: []BackendFacts{b}}
	}
	pop3At := func(address string) BackendFacts {
		return BackendFacts{Upstream: "mail", Address: address, Statuses: []health.Status{dead(health.POP3)}}
	}
	errs := health.Refusals{Accounts: []string{"ada", "bob"}, Err: errors.New("the cause")}
	for _, test := range []struct {
		facts Facts
		want  []string
	}{
		{Facts{Backends: []BackendFacts{backend(dead(health.IMAP))}}, []string{"imap command"}},
		{Facts{Backends: []BackendFacts{backend(dead(health.IMAP)), pop3At("a:110")}}, []string{"imap command", "pop3 command"}},
		{with(health.Symptoms{Errors: errs, ErrorServices: []health.Service{health.POP3}}), []string{"pop3 command"}},
		{with(health.Symptoms{Slow: time.Second}), []string{"imap command"}},
		{Facts{Store: StoreFacts{Trouble: "full"}}, []string{"imap command"}},
		{Facts{Store: StoreFacts{Errors: map[string]string{"": "down"}}}, []string{"imap command", "pop3 command"}},
	} {
		n := newTestNode(t)
		n.Facts = test.facts
		n.Time = noon
		for _, protocol := range []string{"imap", "pop3", clientstage.Admin} {
			s := symptom(protocol, clientstage.Command, clientstage.Many)
			s.Slow = true
			n.Symptoms = append(n.Symptoms, s)
		}
		problems := n.after(0).Problems
		unexplained := len(n.Symptoms) - len(test.want)
		if !slices.Equal(problems[0].Stages, test.want) || len(problems) != 1+unexplained {
			t.Errorf("want %v: %+v", test.want, problems)
		}
	}
}

// TestIntermittentSymptomOutlastsItsCause: a full server takes some logins, and then looks healthy.
func TestIntermittentSymptomOutlastsItsCause(t *testing.T) {
	n := newTestNode(t)
	n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Login, clientstage.Many)}
	n.Symptoms[0].Intermittent = true
	n.Backends = []BackendFacts{backend(health.Status{Service: health.IMAP, State: health.Full, Outcome: health.Busy})}
	n.want("stage_failing, backend_full")
	n.Backends = nil
	if p := n.want("stage_failing")[0]; !strings.Contains(p.Text, "intermittently") {
		t.Error(p.Text)
	}
}

func TestRestartIsNoProblem(t *testing.T) {
	n := newTestNode(t)
	n.NotReady = "draining"
	n.after(2 * Interval)
	n.want("node_not_ready (note)")
	n.after(Interval)
	n.want("node_not_ready")
}

func TestAllNodesDrained(t *testing.T) {
	for all, want := range map[bool]Severity{false: Warning, true: Critical} {
		n := newTestNode(t)
		n.NotReady = "draining"
		n.Cluster.AllDraining = all
		n.want("node_not_ready (note)")
		n.after(3 * Interval)
		if got := n.want("node_not_ready")[0].Severity; got != want {
			t.Errorf("all are drained: %t: got %v, want %v", all, got, want)
		}
	}
}

// TestCauseExplainsOnlyItsUpstream: the server of the backend "mail" is down, and has most users.
func TestCauseExplainsOnlyItsUpstream(t *testing.T) {
	for _, test := range []struct {
		onMail, onOther int // users who fail
		other           clientstage.Result
		want            string
	}{
		{10, 0, clientstage.Result{}, "backend_unreachable"},
		{10, 1, clientstage.Result{Outcome: clientstage.Failed}, "backend_unreachable"},
		{10, 3, clientstage.Result{Outcome: clientstage.Failed}, "backend_unreachable, stage_down"},
		{10, 3, clientstage.Result{}, "backend_unreachable, stage_slow"},
		{0, 3, clientstage.Result{Outcome: clientstage.Failed}, "backend_unreachable, stage_down"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var stages clientstage.Recorder
			record := func(upstream string, users int, result clientstage.Result) {
				for i := range users {
					a := clientstage.Attempt{Protocol: "imap", Stage: clientstage.Command, User: fmt.Sprint(i, "@", upstream)}
					stages.Record(a, clientstage.SlowAfter, result)
				}
			}
			record("mail", test.onMail, clientstage.Result{Outcome: clientstage.Failed})
			record("other", test.onOther, test.other)

			n := newTestNode(t)
			n.Time = time.Now()
			n.Backends = []BackendFacts{backend(health.Status{Service: health.IMAP, State: health.Unreachable, Outcome: health.Refused})}
			n.Symptoms = stages.SymptomsBy(func(user string) clientstage.Place {
				_, upstream, _ := strings.Cut(user, "@")
				return clientstage.Place{Group: upstream}
			})
			problems := n.want(test.want)
			if named := problems[0].Stages != nil; named != (test.onMail > 0) {
				t.Errorf("%+v: %+v", test, problems[0])
			}
			if len(problems) > 1 && problems[1].UserCount != test.onOther {
				t.Errorf("%+v: %+v", test, problems[1])
			}
		})
	}
}

// TestFlappingSymptomStays: only the first gap looks healthy.
func TestFlappingSymptomStays(t *testing.T) {
	n := newTestNode(t)
	for _, inTheGap := range []string{"", "stage_failing", "stage_failing"} {
		n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Command, clientstage.Many)}
		n.want("stage_failing")
		n.Symptoms = nil
		n.after(holdFor - Interval)
		n.want(inTheGap)
	}
	n.after(Interval)
	n.want("")
}

// TestDroppedConnectionsNameTheirStages: new connections work, so the clients recover at once.
func TestDroppedConnectionsNameTheirStages(t *testing.T) {
	n := newTestNode(t)
	want := func(stages ...string) {
		t.Helper()
		if p := n.want("backend_stuck")[0]; !slices.Equal(p.Stages, stages) {
			t.Errorf("got %v, want %v", p.Stages, stages)
		}
	}
	stuck := backend()
	stuck.Symptoms.Stuck = health.Refusals{Accounts: []string{"ada", "bob"}, Err: errors.New("given up")}
	n.Backends = []BackendFacts{stuck}
	n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Command, clientstage.Many)}
	want("imap command")
	n.Symptoms = nil
	want("imap command")

	n.Backends = nil
	n.want("")
	stuck.Symptoms.StuckInIdle = true
	n.Backends = []BackendFacts{stuck}
	want("imap notification")
}

// TestHarmToMostUsersIsCritical: the severity does not depend on the cause.
func TestHarmToMostUsersIsCritical(t *testing.T) {
	refusals := health.Refusals{Accounts: []string{"ada", "bob", "cat"}, Err: errors.New("the cause")}
	for _, cause := range []health.Symptoms{{}, {Errors: refusals}, {Stuck: refusals}, {Slow: time.Second}} {
		for extent, want := range map[clientstage.Extent]Severity{clientstage.Many: Warning, clientstage.Most: Critical} {
			n := newTestNode(t)
			n.Backends = []BackendFacts{backend()}
			n.Backends[0].Symptoms = cause
			n.Backends[0].Users = strings.Fields("ada bob cat dan eve fay")
			n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Command, extent)}
			n.Symptoms[0].Slow = true
			got := n.after(0).Problems
			if len(got) != 1 || got[0].Severity != want || want == Critical && got[0].Impact != "Most commands hang." {
				t.Errorf("%+v: got %+v, want one problem of severity %s", cause, got, want)
			}
		}
	}
}

// TestSessionsThatHang: no stage has a symptom yet while sessions hang in IDLE or in a FETCH.
func TestSessionsThatHang(t *testing.T) {
	stuck := health.Refusals{Accounts: []string{"ada", "bob", "cat"}, Err: errors.New("the cause")}
	for others, want := range map[string]Severity{"dan": Critical, "dan eve fay": Warning} {
		for _, inIdle := range []bool{false, true} {
			n := newTestNode(t)
			n.Backends = []BackendFacts{backend()}
			n.Backends[0].Users = slices.Concat(stuck.Accounts, strings.Fields(others))
			n.Backends[0].Symptoms = health.Symptoms{Stuck: stuck, StuckInIdle: inIdle}
			if p := n.want("backend_stuck")[0]; p.Severity != want || p.IsEscalated() != (want == Critical) {
				t.Errorf("beside %s, in IDLE %t: got %+v, want severity %s", others, inIdle, p, want)
			}
		}
	}
}

type policyRefusal struct{ error }

func (policyRefusal) IsPolicy() bool { return true }

// TestRefusalsAtABackend: it takes many users to make them critical, unless the backend blames itself.
func TestRefusalsAtABackend(t *testing.T) {
	for users, want := range map[int]string{clientstage.MinRefusedUsers - 1: "users_failing", clientstage.MinRefusedUsers: "backend_failing"} {
		refusals := health.Refusals{Err: errors.New("the cause")}
		for i := range users {
			refusals.Accounts = append(refusals.Accounts, fmt.Sprint("user", i))
		}
		n := newTestNode(t)
		n.Backends = []BackendFacts{backend()}
		n.Backends[0].Symptoms.Incidents = map[health.Incident]health.Refusals{health.PasswordRefused: refusals}
		n.want(want)

		deferred := health.Status{Service: health.Submission, State: health.Failing, Accounts: refusals.Accounts, Err: policyRefusal{refusals.Err}}
		n.Backends = []BackendFacts{backend(deferred)}
		n.want(want)
		deferred.Err = refusals.Err
		n.Backends = []BackendFacts{backend(deferred)}
		n.want("backend_failing")
	}
}
