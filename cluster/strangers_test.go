package cluster

import (
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// A logBuffer collects the lines of a log.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (n *logBuffer) Write(b []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.text.Write(b)
}

// with returns the lines that contain a text.
func (n *logBuffer) with(text string) (list []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for line := range strings.Lines(n.text.String()) {
		if strings.Contains(line, text) {
			list = append(list, line)
		}
	}
	return list
}

// of directs the log of a node's network to the buffer.
func (n *logBuffer) of(network Network) Network {
	network.(*tcpNetwork).log = zerolog.New(n)
	return network
}

// TestGossipOfStrangers shows that packets and connections from outside the cluster are counted,
// and fill neither the log nor the memory.
func TestGossipOfStrangers(t *testing.T) {
	var log logBuffer
	began := time.Now()
	key := NewKey()
	victim := start(t, Options{Name: "n1", Keys: []Key{key}}, 64, log.of)
	at := victim.GossipAddress().String()
	refused := func() uint64 { return victim.Stats().GossipRefused }
	if sender := victim.Stats().OtherKey; sender.IsValid() {
		t.Errorf("OtherKey is %v before any gossip, want none", sender)
	}
	label := func(s, rest string) string { return "\xf4" + string(rune(len(s))) + s + rest }
	noise := strings.Repeat("noise", 50)
	sent := map[string]string{
		"junk":           "GET / HTTP/1.1\r\n\r\n",
		"half a label":   "\xf4",
		"an empty label": "\xf4\x00",
		"another label":  label("starling/other", "\x01"+noise),
		"another key":    label("starling/test", "\x01"+noise),
		"only a label":   label("starling/test", ""),
	}
	memory := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}

	out, err := net.Dial("udp", at)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	before := memory()
	const burst = 100 // more at once might not all arrive
	for what, packet := range sent {
		for range 20 {
			was := refused()
			for range burst {
				if _, err := io.WriteString(out, packet); err != nil {
					t.Fatal(err)
				}
			}
			await(t, what+" by UDP: the refusals", func() bool { return refused() == was+burst })
		}
	}
	for what, begin := range sent {
		was := refused()
		for range burst {
			c, err := net.Dial("tcp", at)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(c, begin); err != nil {
				t.Fatal(err)
			}
			c.Close()
		}
		if what == "only a label" {
			continue // closing the connection after a label is not an error
		}
		// The node may still refuse connections with only a label, if it has closed them itself.
		await(t, what+" by TCP: the refusals", func() bool { return refused() >= was+burst })
	}
	await(t, "the end of all connections, whose memory is then free", func() bool { return memory() <= before+1<<20 })

	// Nodes with another key or of another cluster are refused when they try to join.
	for name, o := range map[string]Options{
		"another-key":     {Keys: []Key{NewKey()}},
		"another-cluster": {Keys: []Key{key}, Cluster: "other"},
	} {
		was := refused()
		o.Name, o.Join = name, []string{at}
		start(t, o, 64)
		await(t, name+": the refusal", func() bool { return refused() > was })
	}
	await(t, "the sender of another key", func() bool { return victim.Stats().OtherKey.IsLoopback() })
	if len(victim.Members()) != 1 {
		t.Error("a node from outside became a member")
	}

	rounds := 1 + int(time.Since(began)/loglimit.Every)
	if lines := log.with("memberlist"); len(lines) > 15*rounds {
		t.Errorf("%d lines in the log:\n%s", len(lines), strings.Join(lines[:20], ""))
	}
	if lines := log.with(`"error"`); len(lines) > 0 {
		t.Errorf("traffic from outside was logged as an error:\n%s", strings.Join(lines, ""))
	}
}
