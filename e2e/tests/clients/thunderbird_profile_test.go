//go:build unix

package clients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const (
	filteredFolder = "Belege für März"
	filteredWord   = "Rechnung"
	// A series of stars outlasts the grace period of a proxySite, and leaves the client no time to be idle.
	starsInSeries = 20
	starInterval  = 400 * time.Millisecond
)

var germanFolders = []string{filteredFolder, "Haus & Hof"}

// TestThunderbirdOldProfile takes a German profile from a direct connection to the proxy, through all planned
// operations, and back. The short form has only tracking mode, and only a drain.
func TestThunderbirdOldProfile(t *testing.T) {
	t.Parallel()
	e2e.Need(t, "python3", "thunderbird")
	modes := []string{config.ModeTrack, config.ModeRelay}
	operations := []siteOperation{
		{"drain", (*proxySite).drainNode},
		{"stop", (*proxySite).stopNode},
		{"reload", (*proxySite).reloadNode},
		{"move", (*proxySite).moveUser},
		{"migration", (*proxySite).migrateUser},
	}
	if testing.Short() {
		modes = modes[:1]
		operations = operations[:1]
	}
	for _, mode := range modes {
		t.Run(mode, func(t *testing.T) {
			site := startProxySite(t, mode, "6s") // a client that keeps setting stars uses most of it
			u := startProfileUser(t, site)
			u.makeProfile()
			u.switchTo(site.serving.IMAP, "proxy")
			for _, operation := range operations {
				stays := mode == config.ModeTrack && operation.name == "move"
				u.restDuring(operation.name, operation.run, stays)
				u.starDuring(operation.name, operation.run)
			}
			u.switchTo(site.home.IMAP, "backend")

			var alerts []string
			u.call(&alerts, "alerts")
			if len(alerts) > 0 {
				t.Errorf("got the alerts %q, want none", alerts)
			}
		})
	}
}

// A thunderbirdScript is a running script of e2e/thunderbird whose methods a test calls.
type thunderbirdScript struct {
	t       *testing.T
	calls   *json.Encoder
	results *json.Decoder
}

func startThunderbirdScript(t *testing.T, name string, args ...string) *thunderbirdScript {
	script := exec.Command("python3", append([]string{"thunderbird/" + name}, args...)...)
	input, err := script.StdinPipe()
	e2e.Must(t, err)
	output, err := script.StdoutPipe()
	e2e.Must(t, err)
	var log bytes.Buffer
	script.Stderr = &log
	e2e.Must(t, script.Start())
	t.Cleanup(func() {
		input.Close()
		if err := script.Wait(); err != nil || t.Failed() {
			t.Errorf("Thunderbird: %v\n%s", err, &log)
		}
	})
	return &thunderbirdScript{t: t, calls: json.NewEncoder(input), results: json.NewDecoder(output)}
}

// tryCall runs a method of the script. result may be nil.
func (s *thunderbirdScript) tryCall(result any, methodAndArguments ...any) error {
	if err := s.calls.Encode(methodAndArguments); err != nil {
		return err
	}
	return s.results.Decode(&result)
}

func (s *thunderbirdScript) call(result any, methodAndArguments ...any) {
	s.t.Helper()
	if err := s.tryCall(result, methodAndArguments...); err != nil {
		s.t.Fatalf("%v: %v", methodAndArguments, err)
	}
}

// A profileUser works with the Thunderbird of e2e/thunderbird/oldprofile.py.
type profileUser struct {
	*thunderbirdScript
	site  *proxySite
	stars int
}

func startProfileUser(t *testing.T, site *proxySite) *profileUser {
	script := startThunderbirdScript(t, "oldprofile.py", e2e.Port(site.address), e2e.User, e2e.Password)
	u := &profileUser{thunderbirdScript: script, site: site}
	u.fillAccount()
	return u
}

func (u *profileUser) fillAccount() {
	c := e2e.LoginAt(u.t, u.site.home.IMAP, e2e.User)
	defer c.Close()
	e2e.Append(u.t, c, "INBOX", e2e.Mail("old"))
	for _, folder := range germanFolders {
		e2e.Must(u.t, c.Create(folder, nil).Wait())
		e2e.Must(u.t, c.Subscribe(folder).Wait())
		e2e.Append(u.t, c, folder, e2e.Mail("old"))
	}
}

// deliver adds mail to the inbox on the backend.
func (u *profileUser) deliver(subjects ...string) {
	c := e2e.LoginAt(u.t, u.site.home.IMAP, e2e.User)
	defer c.Close()
	for _, subject := range subjects {
		e2e.Append(u.t, c, "INBOX", e2e.Mail(subject))
	}
}

// awaitOnBackend waits until a search finds a number of messages.
func (u *profileUser) awaitOnBackend(what, folder string, criteria imap.SearchCriteria, want int) {
	u.t.Helper()
	c := e2e.LoginAt(u.t, u.site.home.IMAP, e2e.User)
	defer c.Close()
	e2e.Within(u.t, e2e.Soon, what, func() bool {
		e2e.Select(u.t, c, folder)
		found, err := c.UIDSearch(&criteria, nil).Wait()
		e2e.Must(u.t, err)
		return len(found.AllUIDs()) == want
	})
}

func (u *profileUser) synchronize() (messages []string) {
	u.call(&messages, "synchronize", germanFolders)
	return messages
}

func (u *profileUser) makeProfile() {
	var language string
	u.call(&language, "connect")
	if language != "de" {
		u.t.Fatalf("Thunderbird's language is %s, want de: run scripts/install-test-packages", language)
	}
	u.synchronize()
	if got := u.downloads(); len(got) < len(germanFolders) {
		u.t.Fatalf("the log shows the downloads %q, want those of all folders", got)
	}
	u.call(nil, "add_filter", filteredWord, filteredFolder)
	u.call(nil, "tag", "old", "Überfällig")
	u.awaitOnBackend("the tags", "INBOX", imap.SearchCriteria{Flag: []imap.Flag{"$label1"}}, 1)
}

func (u *profileUser) downloads() (list []string) {
	u.call(&list, "downloads")
	return list
}

func (u *profileUser) logins() (count int) {
	u.call(&count, "logins")
	return count
}

// switchTo restarts Thunderbird with another server behind its address.
func (u *profileUser) switchTo(server, name string) {
	before := u.synchronize()
	u.site.target.Store(server)
	u.call(nil, "restart")
	if after := u.synchronize(); !slices.Equal(after, before) {
		u.t.Errorf("at the %s, Thunderbird has %q, want %q", name, after, before)
	}
	if got := u.downloads(); len(got) > 0 {
		u.t.Errorf("at the %s, Thunderbird has downloaded %q again", name, got)
	}
	subject := filteredWord + " " + name
	u.call(nil, "rest")
	u.deliver(subject)
	u.awaitOnBackend("the filter moves a mail at the "+name, filteredFolder, imap.SearchCriteria{Text: []string{subject}}, 1)
}

// restDuring runs an operation while Thunderbird is in IDLE. It must log in again unless it stays connected,
// and show the next mail.
func (u *profileUser) restDuring(name string, operation func(*proxySite), stays bool) {
	limit := 15 * time.Second
	if testing.Short() {
		limit = e2e.Soon // for a busy machine; the scheduled check comes only after ten minutes
	}
	u.synchronize()
	u.call(nil, "rest")
	before := u.logins()
	operation(u.site)
	began := time.Now()
	if stays {
		e2e.Within(u.t, limit, "the user is on the new server after the "+name, func() bool {
			place := e2e.Administer(u.t, u.site.serving, "", "upstream", "map", e2e.User)
			return strings.Contains(place, "/"+u.site.home.IMAP+" (logged in")
		})
	} else {
		e2e.Within(u.t, limit, "Thunderbird logs in after the "+name, func() bool { return u.logins() > before })
	}
	subject := "after the " + name
	u.deliver(subject)
	e2e.Within(u.t, limit-time.Since(began), "Thunderbird shows the mail "+subject, func() (shown bool) {
		u.call(&shown, "shows", subject)
		return shown
	})
	u.t.Logf("%s, Thunderbird shows new mail in %.1f s", subject, time.Since(began).Seconds())
	if stays && u.logins() > before {
		u.t.Errorf("Thunderbird has logged in again after the %s", name)
	}

	u.synchronize()
	for _, download := range u.downloads() {
		if strings.HasSuffix(download, ": old") {
			u.t.Errorf("%s, Thunderbird has downloaded %q again", subject, download)
		}
	}
}

// starDuring runs an operation while the user stars one mail after another.
func (u *profileUser) starDuring(name string, operation func(*proxySite)) {
	var subjects []string
	for i := range starsInSeries {
		subjects = append(subjects, fmt.Sprint(name, " ", i))
	}
	u.deliver(subjects...)
	e2e.Within(u.t, e2e.Soon, "Thunderbird shows the mail to star", func() (shown bool) {
		u.call(&shown, "shows", subjects[starsInSeries-1])
		return shown
	})
	u.synchronize()

	var starring sync.WaitGroup
	defer starring.Wait()
	starring.Go(func() {
		for _, subject := range subjects {
			if err := u.tryCall(nil, "star", subject); err != nil {
				u.t.Errorf("star %q: %v", subject, err)
				return
			}
			testwait.Pace(u.t.Context(), starInterval)
		}
	})
	operation(u.site)
	starring.Wait()
	u.stars += starsInSeries
	u.awaitOnBackend("all stars of the "+name, "INBOX", imap.SearchCriteria{Flag: []imap.Flag{imap.FlagFlagged}}, u.stars)
}
