//go:build unix

package clients

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// A collector is a program that saves the messages of INBOX below the directory "mail". Its script
// is in e2e/testdata/collectors.
type collector struct {
	name    string
	deletes bool // otherwise the server keeps each message, in INBOX or in Done
}

var collectors = []collector{
	{name: "mbsync"},
	{name: "offlineimap"},
	{name: "fetchmail", deletes: true},
	{name: "getmail", deletes: true},
	{name: "fdm", deletes: true},
	{name: "imapfilter"},
	{name: "mutt", deletes: true},
	{name: "curl"},
	{name: "imaplib"},
	{name: "javamail", deletes: true},
}

const (
	firstMessages = 6
	// foreignMessage is the message that another device changes. Its number is also its UID.
	foreignMessage = 4
)

var disturbances = map[string]func(r *collection){
	"restart":  func(r *collection) { r.backend.restart(2 * time.Second) },
	"pause":    func(r *collection) { r.backend.pause(15 * time.Second) },
	"new mail": func(r *collection) { r.change(r.nextUpload()) },
	"flag":     func(r *collection) { r.change(fmt.Sprintf(`UID STORE %d +FLAGS (\Flagged)`, foreignMessage)) },
	"expunge": func(r *collection) {
		r.expunged.Store(foreignMessage)
		r.change(fmt.Sprintf(`UID STORE %d +FLAGS (\Deleted)`, foreignMessage), fmt.Sprint("UID EXPUNGE ", foreignMessage))
	},
}

// TestCollectors disturbs real clients at several points of their run, and lets them run once more. Through a node
// their mail and the server's may suffer only the kinds of damage that a direct connection shows too.
func TestCollectors(t *testing.T) {
	if os.Getenv("STARLING_CLIENTS") == "" {
		t.Skip("it takes minutes and needs further packages: run make test-clients")
	}
	for _, program := range collectors {
		for name, disturb := range disturbances {
			t.Run(program.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				direct := damageAtSeveralPoints(t, program, disturb, false)
				proxied := damageAtSeveralPoints(t, program, disturb, true)
				t.Logf("directly %q, through a node %q", direct, proxied)
				for _, damage := range proxied {
					if !slices.Contains(direct, damage) {
						t.Errorf("only through a node: %s", damage)
					}
				}
			})
		}
	}
}

// damageAtSeveralPoints disturbs a run before each of three consecutive commands in its middle, which meets each
// step of a message, and also early and late.
func damageAtSeveralPoints(t *testing.T, program collector, disturb func(*collection), proxied bool) (damage []string) {
	users := []string{"u0", "u1", "u2", "u3", "u4", "u5"}
	server := e2e.StartDovecot(t, dovecot.Config{NoSync: true}, users...).IMAP
	backend := newLink(t, server, func() {})
	entry := backend.address
	if proxied {
		n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
			"store":    {"kind": "none"},
			"imap":     {"plaintext_auth": "always", "compress": false}, // a link counts the client's lines
			"upstream": {"backend": map[string]any{"address": entry, "tls": "none", "users": []string{"*"}}},
		})
		e2e.Must(t, err)
		e2e.Serve(t, n)
		entry = n.IMAP
	}
	site := collection{t: t, program: program, server: server, backend: backend, entry: entry}

	calm := site.forUser(users[0])
	output := calm.run()
	if damage := calm.damage(); len(damage) > 0 {
		t.Fatalf("without a disturbance (proxied: %t): %q\n%s", proxied, damage, output)
	}
	lines := calm.lines.Load()
	for i, point := range []int32{lines / 3, lines / 2, lines/2 + 1, lines/2 + 2, lines - 2} {
		r := site.forUser(users[i+1])
		r.disturb = disturb
		r.disturbAt.Store(point)
		r.run()
		if r.lines.Load() < point {
			t.Fatalf("the run has ended before line %d", point)
		}
		r.awaitBackend()
		r.run()
		damage = append(damage, r.damage()...)
	}
	slices.Sort(damage)
	return slices.Compact(damage)
}

// A collection has the runs of a collector for one user.
type collection struct {
	t       *testing.T
	program collector
	server  string // Dovecot's own address
	backend *link  // in front of it
	entry   string // the address of that link, or of a node in front of it

	user      string
	home      string
	front     *link    // between the collector and entry
	device    *e2e.Raw // another client, directly at the server
	disturb   func(*collection)
	disturbAt atomic.Int32 // a value of lines
	lines     atomic.Int32 // that the collector has sent
	messages  atomic.Int32
	expunged  atomic.Int32 // the message that the device has removed, or 0
}

// forUser returns a collection at the same servers, with new mail and an empty home.
func (r *collection) forUser(user string) *collection {
	t := r.t
	next := &collection{t: t, program: r.program, server: r.server, backend: r.backend, entry: r.entry, user: user}
	next.home = e2e.PublicFolder(t)
	e2e.Must(t, os.Chmod(next.home, 0o777))
	next.device = e2e.RawSession(t, r.server, user, "CREATE Done", "SELECT INBOX")
	for range firstMessages {
		next.device.Succeed(t, next.nextUpload())
	}
	next.front = newLink(t, r.entry, func() {
		line := next.lines.Add(1)
		if line == next.disturbAt.Load() {
			next.disturb(next)
		}
	})
	return next
}

// nextUpload returns the command for a message that JavaMail downloads in three pieces.
func (r *collection) nextUpload() string {
	number := r.messages.Add(1)
	filling := strings.Repeat(strings.Repeat("x", 70)+"\r\n", 500)
	text := fmt.Sprintf("From: ada@example.org\r\nSubject: begin-%d\r\n\r\n%send-%d\r\n", number, filling, number)
	return fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(text), text)
}

// change lets the other device run commands. The collector's next command then waits until a node knows the change.
func (r *collection) change(commands ...string) {
	for _, command := range commands {
		if _, err := r.device.Try(command); err != nil {
			r.t.Error(err)
		}
	}
	r.front.pause(time.Second) // Dovecot reports changes after half of it
}

func (r *collection) awaitBackend() {
	e2e.Within(r.t, e2e.Soon, "the end of the outage", func() bool {
		c, err := e2e.TryLogin(r.entry, r.user, e2e.Password)
		if err != nil {
			return false
		}
		defer c.Close()
		return c.List("", "INBOX", nil).Close() == nil
	})
}

// run runs the collector, which may fail but must end. It returns the output.
func (r *collection) run() []byte {
	script, err := os.ReadFile(filepath.Join("testdata", "collectors", r.program.name+".sh"))
	e2e.Must(r.t, err)
	ctx, cancel := context.WithTimeout(r.t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", "umask 077; mkdir -p mail/cur mail/new mail/tmp\n"+string(script))
	cmd.Dir = r.home
	cmd.Env = []string{
		"PATH=/usr/bin:/bin",
		"SHELL=/bin/sh",
		"HOME=" + r.home,
		"PORT=" + e2e.Port(r.front.address),
		"ACCOUNT=" + r.user,
		"PASSWORD=" + e2e.Password,
	}
	if os.Getuid() == 0 { // several collectors refuse to deliver as root
		const nobody = 65534
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	cmd.WaitDelay = time.Second
	output, _ := cmd.CombinedOutput()
	if ctx.Err() != nil {
		r.t.Fatalf("the collector hangs:\n%s", output)
	}
	return output
}

// damage describes what is wrong with the collector's mail and the server's.
func (r *collection) damage() (list []string) {
	saved := r.savedMail()
	kept := r.serverSubjects()
	for number := int32(1); number <= r.messages.Load(); number++ {
		begun := strings.Count(saved, fmt.Sprint("begin-", number))
		complete := strings.Count(saved, fmt.Sprint("end-", number))
		copies := strings.Count(kept, fmt.Sprint("begin-", number))
		isWanted := number != r.expunged.Load()
		for damage, applies := range map[string]bool{
			"not saved":            isWanted && complete == 0,
			"truncated":            isWanted && begun > complete,
			"saved twice":          complete > 1,
			"gone from the server": isWanted && copies == 0 && (complete == 0 || !r.program.deletes),
			"twice on the server":  copies > 1,
		} {
			if applies {
				list = append(list, damage)
			}
		}
	}
	return list
}

func (r *collection) savedMail() string {
	var all strings.Builder
	err := filepath.WalkDir(filepath.Join(r.home, "mail"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		all.Write(text)
		return err
	})
	e2e.Must(r.t, err)
	return all.String()
}

func (r *collection) serverSubjects() string {
	var responses []string
	for _, folder := range []string{"INBOX", "Done"} {
		r.device.Succeed(r.t, "EXAMINE "+folder)
		responses = append(responses, r.device.Command(r.t, "UID FETCH 1:* ENVELOPE")...)
	}
	return strings.Join(responses, "\n")
}
