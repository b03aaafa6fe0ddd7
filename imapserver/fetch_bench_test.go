package imapserver_test

import (
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/imapserver"
)

// A repeater sends the same command again and again. It allocates no memory, so all allocations are
// the server's.
type repeater struct {
	*client
	command []byte
	answer  []byte // room for the whole answer, whose length is always the same
}

// newRepeater connects a client that fetches the only message of a new server, which has about size
// octets of text.
func newRepeater(t testing.TB, settings imapserver.Settings, size int, items string) *repeater {
	h := newHost(t, settings)
	var text strings.Builder
	for n := 0; text.Len() < size; n++ {
		fmt.Fprintf(&text, "Line %d of this message says %x.\r\n", n, n*n*7919)
	}
	h.deliverText("Subject: a message\r\n\r\n" + text.String())
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	return repeat(c, "UID FETCH 1 ("+items+")")
}

// repeat returns a repeater for a command whose answer is always the same.
func repeat(c *client, command string) *repeater {
	r := &repeater{client: c, command: []byte("r " + command + "\r\n")}
	c.send(string(r.command))
	length := 0
	for line := ""; !strings.HasPrefix(line, "r OK "); {
		line = c.line()
		length += len(line) + len("\r\n")
	}
	r.answer = make([]byte, length)
	return r
}

// run sends the command once and reads the answer.
func (r *repeater) run() {
	if _, err := r.Write(r.command); err != nil {
		r.t.Fatal(err)
	}
	if _, err := io.ReadFull(r.Reader, r.answer); err != nil {
		r.t.Fatal(err)
	}
}

// allocations returns how often the server allocates memory for one command.
func (r *repeater) allocations() float64 {
	// Other goroutines allocate memory too, but not all the time.
	least := math.Inf(1)
	for range 10 {
		least = min(least, testing.AllocsPerRun(20, r.run))
	}
	return least
}

// BenchmarkFetchBody opens one message again and again, from the store and from the cache.
func BenchmarkFetchBody(b *testing.B) {
	for _, size := range []int{2 << 10, 20 << 10} {
		for _, from := range []string{"store", "cache"} {
			b.Run(fmt.Sprintf("%dKB/%s", size>>10, from), func(b *testing.B) {
				settings := imapserver.DefaultSettings()
				if from == "store" {
					settings.BodyCache = 0
				}
				r := newRepeater(b, settings, size, "BODY.PEEK[]")
				b.ReportAllocs()
				for b.Loop() {
					r.run()
				}
			})
		}
	}
}

// TestFetchAllocations limits how often the server allocates memory to open a message.
func TestFetchAllocations(t *testing.T) {
	for name, c := range map[string]struct {
		cache  int64
		budget float64
	}{"store": {0, 26}, "cache": {1 << 20, 21}} {
		settings := imapserver.DefaultSettings()
		settings.BodyCache = c.cache
		settings.ParkAfter = time.Minute // waking a parked connection allocates memory too
		r := newRepeater(t, settings, 20<<10, "BODY.PEEK[]")
		if n := r.allocations(); n > c.budget {
			t.Errorf("from the %s: %v allocations, at most %v are expected", name, n, c.budget)
		}
	}
}
