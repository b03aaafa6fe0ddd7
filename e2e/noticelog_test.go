//go:build unix

package e2e

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// A notice is an event as a receiver reads it.
type notice struct {
	ID, Kind, User, Mailbox, Added, Error string
	UIDValidity                           uint32
	Truncated                             bool
	Message                               map[string]any
}

func (n notice) subject() string {
	subject, _ := n.Message["subject"].(string)
	return subject
}

// A noticeLog receives the events of a webhook, and keeps each once.
type noticeLog struct {
	url  string
	mu   sync.Mutex
	list []notice
	ids  map[string]bool
	// While stalled is set, truncated events get 503.
	stalled atomic.Bool
}

// newNoticeLog listens on a host.
func newNoticeLog(t *testing.T, host string) *noticeLog {
	t.Helper()
	ln, err := net.Listen("tcp", host+":0")
	if err != nil {
		t.Fatal(err)
	}
	l := &noticeLog{url: "http://" + ln.Addr().String(), ids: map[string]bool{}}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var n notice
		if json.NewDecoder(r.Body).Decode(&n) != nil {
			w.WriteHeader(http.StatusBadRequest) // the node was killed
			return
		}
		if n.Truncated && l.stalled.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if !l.ids[n.ID] {
			l.ids[n.ID], l.list = true, append(l.list, n)
		}
	})}
	go server.Serve(ln)
	t.Cleanup(func() { server.Close() })
	return l
}

// table returns the settings of the webhook.
func (l *noticeLog) table(describe bool, kinds ...string) map[string]any {
	return map[string]any{"url": l.url, "insecure": true, "secret": "whsec_" + base64.StdEncoding.EncodeToString(hookKey),
		"describe": describe, "kinds": kinds, "wait_for_receiver": true}
}

func (l *noticeLog) matching(match func(notice) bool) []notice {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.list), func(n notice) bool { return !match(n) })
}

// await waits for count matching events, and returns the last one.
func (l *noticeLog) await(t *testing.T, count int, what string, match func(notice) bool) notice {
	t.Helper()
	within(t, soon, what, func() bool { return len(l.matching(match)) >= count })
	return l.matching(match)[count-1]
}

func (l *noticeLog) awaitKind(t *testing.T, count int, kind string) notice {
	t.Helper()
	return l.await(t, count, fmt.Sprint(count, " times ", kind), func(n notice) bool { return n.Kind == kind })
}

func (l *noticeLog) awaitMail(t *testing.T, box, subject string) notice {
	t.Helper()
	return l.await(t, 1, subject+" in "+box, func(n notice) bool { return n.Mailbox == box && n.subject() == subject })
}

// added lists the events about new messages, sorted.
func (l *noticeLog) added() (list []string) {
	for _, n := range l.matching(func(n notice) bool { return n.Added != "" }) {
		list = append(list, strings.TrimSpace(n.Mailbox+" "+n.Added+" "+n.subject()))
	}
	slices.Sort(list)
	return list
}
