//go:build unix

package clients

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestThunderbirdOutage breaks the backend's connection once during each of four actions. Thunderbird must
// repeat the lost ones, and duplicate the completed ones no more often than on a direct connection.
func TestThunderbirdOutage(t *testing.T) {
	t.Parallel()
	e2e.Need(t, "python3", "thunderbird")
	direct := interruptedActions(t, false)
	proxied := interruptedActions(t, true)
	t.Logf("messages on a direct connection: %v; through a node: %v", direct, proxied)
	for action, count := range proxied {
		if count == 0 || count > direct[action] {
			t.Errorf("%s: got %d messages, and %d on a direct connection", action, count, direct[action])
		}
	}
}

// interruptedActions returns the number of messages that show the effect of each action.
func interruptedActions(t *testing.T, proxied bool) map[string]int {
	server := e2e.StartDovecot(t, dovecot.Config{NoSync: true}, e2e.User).IMAP
	device := e2e.RawLogin(t, server)
	for _, folder := range []string{"Moved", "Copied", "Saved"} {
		device.Succeed(t, "CREATE "+folder)
		device.Succeed(t, "SUBSCRIBE "+folder)
	}
	device.AppendMail(t, "INBOX")
	device.AppendMail(t, "INBOX")

	breaks := &breakpoints{left: []*regexp.Regexp{
		regexp.MustCompile(`(?i)^\w+ UID MOVE `),
		regexp.MustCompile(`(?i)^\w+ UID STORE .*Flagged`),
		regexp.MustCompile(`^\w+ OK \[COPYUID .* Copy completed`),
		regexp.MustCompile(`^\w+ OK \[APPENDUID `),
	}}
	entry := newBreakingLink(t, server, func() {}, breaks.match).address
	if proxied {
		n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
			"store":    {"kind": "none"},
			"imap":     {"plaintext_auth": "always"},
			"upstream": {"backend": map[string]any{"address": entry, "tls": "none", "users": []string{"*"}}},
		})
		e2e.Must(t, err)
		e2e.Serve(t, n)
		entry = n.IMAP
	}
	e2e.Thunderbird(t, "--imap", entry, "file", "Moved", "star", "copy", "Copied", "save", "Saved")
	breaks.wantAllMatched(t)

	count := func(folder, text string) int {
		device.Succeed(t, "EXAMINE "+folder)
		return strings.Count(device.Answer(t, "UID FETCH 1:* FLAGS"), text)
	}
	return map[string]int{
		"MOVE":   count("Moved", "FLAGS"),
		"STORE":  count("INBOX", `\Flagged`),
		"COPY":   count("Copied", "FLAGS"),
		"APPEND": count("Saved", "FLAGS"),
	}
}

// breakpoints are patterns of commands and responses. Each matches only once.
type breakpoints struct {
	mu   sync.Mutex
	left []*regexp.Regexp
}

func (b *breakpoints) match(line string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := len(b.left)
	b.left = slices.DeleteFunc(b.left, func(pattern *regexp.Regexp) bool { return pattern.MatchString(line) })
	return len(b.left) < before
}

func (b *breakpoints) wantAllMatched(t *testing.T) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.left) > 0 {
		t.Errorf("no connection broke at %v", b.left)
	}
}
