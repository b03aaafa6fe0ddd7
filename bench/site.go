package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/nginx"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// The pauses of people, and the node's trust and max_idle, are a fifteenth of the real ones.
const (
	siteUsers    = 12
	siteFolders  = 14
	siteMessages = 200 // in each INBOX
	clicks       = 8   // of a visit to webmail
	newMails     = 4
	homeDevices  = 3

	clickPause = time.Second
	linger     = 4 * time.Second
	// thinkTime is a distant client's round trip. Webmail is next to the server.
	thinkTime = 30 * time.Millisecond
)

// siteCost compares the CPU time of a proxy and its backend together, for three habits of clients.
func siteCost(imapd string) []scene {
	proxy := func(name, mode string) peer {
		return starling(name, imapd, 1, node.Settings{
			"server":   {"log_level": "info"}, // the other proxies log their logins too
			"store":    {"kind": "none"},
			"upstream": {"mode": mode, "trust": linger.String(), "max_idle": linger.String()},
		})
	}
	habit := func(name, label string, run func(context.Context, site) (float64, error)) measurement {
		return measurement{
			name: "site_" + name,
			rows: []row{{name + "_cpu_ms", label + ": CPU time, ms", name}},
			run: func(ctx context.Context, on, behind *server) (map[string]float64, error) {
				spent, err := run(ctx, site{on, behind})
				return map[string]float64{name: spent}, err
			},
		}
	}
	var filled sync.Map // the peers of a scene have the same backend
	fill := func(_ context.Context, _, behind *server) (map[string]float64, error) {
		if _, isFilled := filled.LoadOrStore(behind, true); isFilled {
			return nil, nil
		}
		return nil, site{behind, behind}.fill()
	}
	return []scene{{
		table:  "site",
		users:  siteUsers,
		behind: &dovecot.Config{Services: true, NoSync: true},
		tls:    true,
		peers: []peer{
			proxy("Starling", "track"),
			nginxPeerWith(nginx.Config{LogLogins: true}),
			proxy("Starling, relay", "relay"),
			dovecotPeer(dovecotProxy, dovecot.Config{}),
		},
		prepare: &measurement{name: "site_fill", run: fill},
		list: []measurement{
			habit("webmail", "a click in webmail", browse),
			habit("poll", "a poll of 15 folders", poll),
			habit("mail", "a new mail for three devices", receive),
		},
	}}
}

// A site is a proxy with its backend.
type site struct{ proxy, backend *server }

// A device is a logged-in client. After an error it sends nothing more.
type device struct {
	*rawclient.IMAP
	think time.Duration // before each command
	err   error
}

func (s site) logIn(user string, think time.Duration) *device {
	conn, err := tls.Dial("tcp", s.proxy.imaps[0], &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
	if err != nil {
		return &device{err: err}
	}
	d := &device{IMAP: rawclient.NewIMAP(conn), think: think}
	d.err = conn.SetDeadline(time.Now().Add(time.Minute))
	if d.err == nil {
		_, d.err = d.Response() // the greeting
	}
	d.run("LOGIN " + user + " " + password)
	return d
}

func (d *device) run(commands ...string) {
	for _, command := range commands {
		if d.err == nil {
			time.Sleep(d.think)
			_, d.err = d.Run(d.NextTag("a"), command)
		}
	}
}

// logOut closes the connection, and returns the first error.
func (d *device) logOut() error {
	d.run("LOGOUT")
	if d.IMAP != nil {
		d.Close()
	}
	return d.err
}

// forEachUser runs work for all users at once. They begin one after the other.
func forEachUser(work func(user string) error) error {
	errs := make([]error, siteUsers)
	var running sync.WaitGroup
	for i := range siteUsers {
		running.Go(func() { errs[i] = work(fmt.Sprintf(userPattern, i+1)) })
		time.Sleep(clickPause / siteUsers)
	}
	running.Wait()
	return errors.Join(errs...)
}

func siteMail(n int) string {
	header := fmt.Sprintf("From: sender%d@example.org\r\nSubject: Item %[1]d\r\nMessage-ID: <%[1]d@example.org>\r\n\r\n", n)
	return header + strings.Repeat("A line of a mail of about four kilobytes.\r\n", 100)
}

func (s site) fill() error {
	return forEachUser(func(user string) error {
		d := s.logIn(user, 0)
		for n := range siteFolders {
			d.run(fmt.Sprint("CREATE Work", n), fmt.Sprint("SELECT Work", n)) // which makes its index
		}
		for n := range siteMessages {
			text := siteMail(n)
			d.run(fmt.Sprintf("APPEND INBOX (\\Seen) {%d+}\r\n%s", len(text), text))
		}
		d.run("SELECT INBOX", headerList, "FETCH 1:* BODYSTRUCTURE") // fills Dovecot's cache
		return d.logOut()
	})
}

// spend returns the CPU time of the site for one of count units of each user's work, in milliseconds. It
// includes the end of the connections that the work leaves at the backend.
func (s site) spend(ctx context.Context, count int, work func(user string) error) (float64, error) {
	spent, err := cpuMilliseconds(slices.Concat(s.proxy.pids, s.backend.pids), 1, func() error {
		if err := forEachUser(work); err != nil {
			return err
		}
		aftermath := time.Second
		if s.proxy.nodes != nil {
			aftermath += linger
		}
		return pause.Sleep(ctx, aftermath)
	})
	return spent / float64(count*siteUsers), err
}

// browse logs in for each click, as Roundcube does. Every fourth click lists a page, and the others show a mail.
func browse(ctx context.Context, s site) (float64, error) {
	return s.spend(ctx, clicks, func(user string) error {
		for click := range clicks {
			d := s.logIn(user, 0)
			if click%4 == 0 {
				d.run("STATUS INBOX (MESSAGES UNSEEN)", "SELECT INBOX", "UID SEARCH ALL", strings.Replace(headerList, "1:*", "1:50", 1))
			} else {
				d.run("SELECT INBOX", fmt.Sprintf("UID FETCH %d (FLAGS BODYSTRUCTURE BODY.PEEK[HEADER])", click),
					fmt.Sprintf("UID FETCH %d BODY.PEEK[1]", click))
			}
			if err := errors.Join(d.logOut(), pause.Sleep(ctx, clickPause)); err != nil {
				return err
			}
		}
		return nil
	})
}

// poll logs in once, after trust has ended, and looks into all folders.
func poll(ctx context.Context, s site) (float64, error) {
	return s.spend(ctx, 1, func(user string) error {
		d := s.logIn(user, thinkTime)
		d.run(`LIST "" *`, "SELECT INBOX", "UID SEARCH UNSEEN", "UID FETCH 101:200 (UID FLAGS)")
		for n := range siteFolders {
			d.run(fmt.Sprintf("STATUS Work%d (MESSAGES UIDNEXT UNSEEN)", n))
		}
		return d.logOut()
	})
}

// receive lets the devices of each user, who are in IDLE at one address, download new mail. Its delivery counts.
func receive(ctx context.Context, s site) (_ float64, err error) {
	homes := map[string][]*device{}
	for i := range siteUsers * homeDevices {
		user := fmt.Sprintf(userPattern, i/homeDevices+1)
		d := s.logIn(user, 0)
		d.run("SELECT INBOX", "UID FETCH 1:* (FLAGS)")
		d.think = thinkTime
		d.idle()
		homes[user] = append(homes[user], d)
	}
	defer func() {
		for _, devices := range homes {
			for _, d := range devices {
				d.done()
				err = errors.Join(err, d.logOut())
			}
		}
		err = errors.Join(err, pause.Sleep(ctx, linger+time.Second)) // so that the next peer does not pay for the end
	}()
	if err := pause.Sleep(ctx, time.Second); err != nil {
		return 0, err
	}
	return s.spend(ctx, newMails, func(user string) error {
		for n := range newMails {
			if err := rawclient.Deliver(s.backend.lmtp[0], siteMail(n), user); err != nil {
				return err
			}
			var downloading sync.WaitGroup
			for _, d := range homes[user] {
				downloading.Go(d.download)
			}
			downloading.Wait()
			if err := pause.Sleep(ctx, clickPause); err != nil {
				return err
			}
		}
		return nil
	})
}

const idleTag = "i"

func (d *device) idle() {
	if d.err == nil {
		d.err = d.Idle(idleTag)
	}
}

func (d *device) done() {
	if d.err == nil {
		d.err = d.WriteLine("DONE")
	}
	if d.err == nil {
		_, _, d.err = d.ReadUntil(idleTag + " OK")
	}
}

// download waits for a new message, and fetches it as Thunderbird does.
func (d *device) download() {
	var line string
	for d.err == nil && !strings.HasSuffix(line, " EXISTS") {
		line, d.err = d.Response()
	}
	d.done()
	d.run("NOOP", "FETCH * (UID FLAGS)", strings.Replace(headerList, "1:*", "*", 1), "FETCH * BODY.PEEK[]")
	d.idle()
}
