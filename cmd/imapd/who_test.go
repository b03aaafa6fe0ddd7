package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/mailbox"
)

// idleAt returns a client in IDLE.
func idleAt(t *testing.T, addr, user, password string) *imapClient {
	t.Helper()
	c := dialIMAP(t, addr)
	c.do("LOGIN "+user+" "+password, "OK")
	c.do("SELECT INBOX", "OK")
	fmt.Fprint(c, "c IDLE\r\n")
	c.until("+ ")
	return c
}

// TestWhoAndKick: "imapd who" must list the connections on all nodes of a cluster. "imapd kick" and
// some changes to a user must end connections.
func TestWhoAndKick(t *testing.T) {
	t.Parallel()
	runner := demoRunner{options: demoOptions{anyPort: true, logLevel: "warn"}, stderr: t.Output()}
	folder := t.TempDir()
	d, err := runner.start(t.Context(), folder)
	if err != nil {
		t.Fatal(err)
	}
	watched, cancel := d.run(t.Context())
	defer func() {
		cancel()
		if err := d.stop(); err != nil {
			t.Error(err)
		}
		// Nodes that save their known addresses in one file disturb each other.
		if _, err := os.Stat(filepath.Join(folder, "known-addresses-n1")); err != nil {
			t.Error(err)
		}
	}()
	if err := d.awaitStreams(watched); err != nil {
		t.Fatal(err)
	}
	passwords, err := d.makeUsers(watched)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.introduce(io.Discard, passwords); err != nil {
		t.Fatal(err)
	}
	config := "--config=" + filepath.Join(folder, "n2.toml")
	connect := func() (list []*imapClient) {
		for _, s := range d.servers {
			list = append(list, idleAt(t, s.Addresses()["imap"], demoUser, passwords[demoUser]))
		}
		return list
	}
	clients := connect()
	other := idleAt(t, d.servers[0].Addresses()["imap"], demoProber, passwords[demoProber])

	var who whoResult
	if err := json.Unmarshal([]byte(imapd(t, "who", config, "--json", demoUser)), &who); err != nil {
		t.Fatal(err)
	}
	nodes := map[string]admin.Connection{}
	for _, c := range who.Connections {
		nodes[c.Node] = c
	}
	if len(who.Connections) != 3 || len(nodes) != 3 || len(who.Unanswered) > 0 || nodes["n3"].Mailbox != "INBOX" {
		t.Fatalf("%+v", who)
	}
	if out := imapd(t, "who", config); !strings.HasSuffix(out, "\n4 connections of 2 users on 3 nodes\n") {
		t.Error(out)
	}
	if out := imapd(t, "kick", config, "--session", nodes["n3"].LoginID); out != "ended 1 connection on 1 node\n" {
		t.Error(out)
	}
	clients[2].until("* BYE disconnected by an administrator")
	if out := imapd(t, "kick", config, demoUser); out != "ended 2 connections on 2 nodes\n" {
		t.Error(out)
	}

	control, err := admin.Dial(t.Context(), filepath.Join(folder, "n2.sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer control.Close()
	change := func(o admin.Operation[admin.None]) {
		t.Helper()
		if _, err := control.Service.Do(t.Context(), o); err != nil {
			t.Fatal(err)
		}
	}
	ended := func(bye string, o admin.Operation[admin.None]) {
		t.Helper()
		clients := connect()
		start := time.Now()
		change(o)
		got, err := control.Service.Do(t.Context(), admin.CountLoggedOut{User: demoUser})
		if err != nil || got.Connections != 3 || got.Nodes != 3 || len(got.Unanswered) > 0 {
			t.Errorf("ended %+v, %v", got, err)
		}
		for _, c := range clients {
			c.until(bye)
		}
		t.Logf("%s after %v", bye, time.Since(start))
	}
	const own = "another"
	ended("* BYE [EXPIRED]", admin.SetPassword{User: demoUser, Password: own})
	phone := admin.AddAppPassword{User: demoUser, Name: "Phone"}
	app, err := control.Service.Do(t.Context(), phone)
	if err != nil {
		t.Fatal(err)
	}
	passwords[demoUser] = strings.ReplaceAll(app.Password, " ", "")
	ended("* BYE [EXPIRED]", admin.RevokeAppPassword{User: demoUser, Name: "Phone"})
	passwords[demoUser] = own
	ended("* BYE [CONTACTADMIN]", admin.SetDisabled{User: demoUser, Disabled: true})
	change(admin.SetDisabled{User: demoUser, Disabled: false})
	ended("* BYE [CONTACTADMIN]", admin.RemoveUser{User: demoUser})
	fmt.Fprint(other, "DONE\r\n")
	other.until("c OK")

	mute := demoConfig(folder, "n4", demoHost(0), []string{d.servers[0].Member().Members()[0].Gossip.String()}, demoOptions{anyPort: true})
	// No stream reaches it, and without the other lane it takes no messages.
	mute.Cluster.Lanes = []string{"streams"}
	mute.Cluster.AdvertiseStream = "127.0.0.1:1"
	n4, err := node.Start(t.Context(), mute, node.Options{Shared: &d.store})
	if err != nil {
		t.Fatal(err)
	}
	defer n4.Close()
	if err := eventually(func() error {
		if members := d.servers[1].Member().Members(); len(members) != 4 {
			return fmt.Errorf("members: %v", members)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"who":                       "\n1 connection of 1 user on 1 node\nimapd: no answer from n4: \"imapd status\" may show why\n",
		"auth unlock --address ::1": "throttle on n4: no answer. There it expires after auth.throttle_window\n",
		"kick --address 192.0.2.1":  "ended 0 connections on 0 nodes\nimapd: no answer from n4: \"imapd status\" may show why\n",
	} {
		out, err := exec.Command("imapd", append(strings.Fields(args), config)...).CombinedOutput()
		if exit, _ := errors.AsType[*exec.ExitError](err); exit == nil || exit.ExitCode() != exitFailure || !strings.HasSuffix(string(out), want) {
			t.Errorf("%s: %v, %s", args, err, out)
		}
	}
	rename := admin.RenameUser{User: demoProber, To: "renamed"}
	if _, err := control.Service.Do(t.Context(), rename); err != nil {
		t.Fatal(err)
	}
	other.until("* BYE [EXPIRED] this user has a new name")
}

// TestLoggedOutWithoutServer: without a server, CountLoggedOut returns an error of kind Cannot.
func TestLoggedOutWithoutServer(t *testing.T) {
	if _, err := new(admin.Service).Do(t.Context(), admin.CountLoggedOut{User: "alice"}); mailbox.KindOf(err) != mailbox.Cannot {
		t.Error(err)
	}
}

func TestWhoClaimsNothingOfSilentNodes(t *testing.T) {
	for want, unanswered := range map[string][]string{
		"No clients are connected.\n":                                 nil,
		"No clients are connected to the nodes that have answered.\n": {"n2"},
	} {
		var out strings.Builder
		if err := showWho(&out, whoResult{Unanswered: unanswered}, time.Now()); err != nil || out.String() != want {
			t.Errorf("got %q, %v; want %q", &out, err, want)
		}
	}
}
