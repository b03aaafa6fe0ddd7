//go:build unix

package proxy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/courier"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestProxyManyFolders: clients in more folders than the packaged servers allow connections all
// learn of new mail. Dovecot does not need polls for that.
func TestProxyManyFolders(t *testing.T) {
	t.Parallel()
	polling := map[string]any{"poll_min": "200ms", "poll_max": "1s"}
	startDovecot := func(capability string) func(t *testing.T) string {
		return func(t *testing.T) string {
			return e2e.StartDovecot(t, dovecot.Config{PerUser: dovecot.PackagedPerUser, Capability: capability, NoSync: true}, "ada").IMAP
		}
	}
	for _, server := range []struct {
		name   string
		prefix string // of the folders
		proxy  map[string]any
		start  func(t *testing.T) (address string)
	}{
		{"dovecot", "", map[string]any{"poll_min": "1h", "poll_max": "1h"}, startDovecot("")},
		{"dovecot without NOTIFY", "", polling, startDovecot(dovecot.NoQResync)},
		{"cyrus", "", polling, func(t *testing.T) string {
			s, err := cyrus.Start(t.Context(), cyrus.Config{Users: []string{"ada"}, Password: e2e.Password})
			return e2e.Started(t, s, err, cyrus.ErrMissing).IMAP
		}},
		{"courier", "INBOX.", polling, func(t *testing.T) string {
			s, err := courier.Start(t.Context(), courier.Config{Users: []string{"ada"}, Password: e2e.Password, MaxPerIP: courier.PackagedMaxPerIP})
			return e2e.Started(t, s, err, courier.ErrMissing).IMAP
		}},
	} {
		for _, size := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s, %d nodes", server.name, size), func(t *testing.T) {
				if size == 1 {
					e2e.SkipIfShort(t)
				}
				address := server.start(t)
				direct := e2e.RawSession(t, address, "ada", "SELECT INBOX", "CLOSE")
				var folders []string
				for i := range 24 {
					folder := fmt.Sprint(server.prefix, "&AOQ-", i) // Dovecot's NOTIFY does not encode "ä"
					direct.Succeed(t, "CREATE "+folder)
					direct.Succeed(t, "SELECT "+folder) // Courier assigns the UIDVALIDITY only now
					direct.Succeed(t, "CLOSE")
					folders = append(folders, folder)
				}
				folders = append(folders, "INBOX")
				nodes := e2e.FolderPlan(t, size, address, nil, server.proxy).Start(t)
				clients := e2e.IdleInFolders(t, nodes, folders)
				for round := 1; round <= 2; round++ {
					for _, folder := range folders {
						direct.AppendMail(t, folder)
					}
					for _, c := range clients {
						c.Until(t, fmt.Sprintf("* %d EXISTS", round))
					}
				}
			})
		}
	}
}

// TestProxyHints: without IDLE and polls, a delivery through one node and a request to /hint notify
// the clients on all nodes.
func TestProxyHints(t *testing.T) {
	t.Parallel()
	d := e2e.StartDovecot(t, dovecot.Config{Services: true, NoSync: true}, "ada")
	p := e2e.FolderPlan(t, 3, d.IMAP, map[string]any{"idle": false, "lmtp": d.LMTP}, map[string]any{"poll_min": "1h", "poll_max": "1h"})
	lmtp, admin := e2e.FreeOn(t, 1), e2e.FreeOn(t, 1)
	p.Spots[0].Settings = node.Settings{"listen": {"lmtp": lmtp}, "admin": {"listen": admin}}
	nodes := p.Start(t)
	direct := e2e.RawSession(t, d.IMAP, "ada", "CREATE Work", "CREATE Other")
	clients := e2e.IdleInFolders(t, nodes[1:], []string{"INBOX", "INBOX", "Work", "Other"})

	e2e.DeliverAt(t, lmtp, e2e.User, e2e.Mail("new"))
	for _, c := range clients[:2] {
		c.Until(t, "* 1 EXISTS")
	}

	direct.AppendMail(t, "Work")
	direct.AppendMail(t, "Other")
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+admin+"/hint", strings.NewReader(`{"user": "`+e2e.User+`"}`))
	e2e.Must(t, err)
	response, err := http.DefaultClient.Do(request)
	e2e.Must(t, err)
	response.Body.Close()
	for _, c := range clients[2:] {
		c.Until(t, "* 1 EXISTS")
	}
}
