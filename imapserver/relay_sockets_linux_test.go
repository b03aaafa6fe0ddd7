package imapserver_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestRelayPassesBytes runs many sessions at once, which share the relay's buffers. Their ends write and
// read pieces of random sizes. Each backend answers its last command only after the client's half-close.
func TestRelayPassesBytes(t *testing.T) {
	t.Parallel()
	h := newRelayHost(t)
	var sessions sync.WaitGroup
	defer sessions.Wait()
	for seed := range uint64(12) {
		s := h.logIn(h.newBackend("IMAP4rev1"), seed%2 == 1)
		if seed%3 == 2 {
			s.client = s.client.compress()
		}
		deadline := time.Now().Add(testTimeout)
		h.must(errors.Join(s.socket.SetDeadline(deadline), s.backend.SetDeadline(deadline)))
		commands, responses := randomTraffic(seed)
		const last = "* BYE no more input\r\n"
		check := func(stream string, got, want []byte) {
			if !bytes.Equal(got, want) {
				t.Errorf("seed %d: got %d bytes of %s, which differ from the %d that were sent", seed, len(got), stream, len(want))
			}
		}
		sessions.Go(func() {
			writeInPieces(s.client, commands, seed)
			s.socket.CloseWrite()
		})
		sessions.Go(func() {
			check("responses", readInPieces(s.client.Reader, seed), append(bytes.Clone(responses), last...))
		})
		sessions.Go(func() {
			var writer sync.WaitGroup
			writer.Go(func() { writeInPieces(s.backend, responses, seed) })
			check("commands", readInPieces(s.backend.Reader, seed), commands)
			writer.Wait()
			writeInPieces(s.backend, []byte(last), seed)
			s.backend.Close()
		})
	}
}

// randomTraffic returns commands and untagged responses, with long lines and literals.
func randomTraffic(seed uint64) (commands, responses []byte) {
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range 40 {
		set := strings.Repeat(fmt.Sprint(seed, ","), random.IntN(1<<random.IntN(14)))
		text := strings.Repeat(fmt.Sprintf("%d UNAUTHENTICATE {%d}\r\n", seed, i), random.IntN(1<<random.IntN(14)))
		commands = fmt.Appendf(commands, "a%d SEARCH %s1\r\nb%[1]d APPEND x {%[3]d+}\r\n%s\r\n", i, set, len(text), text)
		responses = fmt.Appendf(responses, "* SEARCH %s\r\n* 1 FETCH (BODY[] {%d}\r\n%s)\r\n", set, len(text), text)
	}
	return commands, responses
}

// writeInPieces writes mostly small pieces. The receiver notices a failure.
func writeInPieces(w io.Writer, data []byte, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1))
	for len(data) > 0 {
		size := min(len(data), 1+random.IntN(1<<random.IntN(17)))
		if _, err := w.Write(data[:size]); err != nil {
			return
		}
		data = data[size:]
	}
}

// readInPieces reads until the end. With some seeds it is much slower than a writer.
func readInPieces(r io.Reader, seed uint64) (all []byte) {
	piece := make([]byte, []int{16, 32 << 10, 300, 4 << 10, 16}[seed%5])
	for {
		n, err := r.Read(piece)
		all = append(all, piece[:n]...)
		if err != nil {
			return all
		}
	}
}

// TestRelayHoldsBackSender: with any traffic, only a fixed number of bytes are on their way to a slow
// receiver, and all of them arrive.
func TestRelayHoldsBackSender(t *testing.T) {
	t.Parallel()
	const size = 4 << 20
	const most = 4*2*socketBuffer + 1<<20 // the buffers of four sockets, and those of the relay
	const scanned = 100 << 10
	data := strings.Repeat("x", size)
	for name, tt := range map[string]struct {
		stream   string
		download bool
	}{
		"a literal":       {stream: fmt.Sprintf("a APPEND x {%d+}\r\n%s\r\n", size, data)},
		"a line":          {stream: "a SEARCH " + data + "\r\n"},
		"scanned uploads": {stream: strings.Repeat(fmt.Sprintf("a APPEND x {%d+}\r\n%s\r\n", scanned, data[:scanned]), size/scanned)},
		"a download":      {stream: fmt.Sprintf("* 1 FETCH (BODY[] {%d}\r\n%s)\r\n", size, data), download: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newRelayHost(t)
			capabilities := "IMAP4rev1"
			if name == "scanned uploads" {
				capabilities += " UNAUTHENTICATE"
			}
			s := h.session(capabilities)
			sender, receiver := s.client, s.backend
			if tt.download {
				sender, receiver = receiver, sender
			}
			h.must(receiver.SetReadDeadline(time.Now().Add(testTimeout)))
			var got bytes.Buffer
			for sent := 0; sent < len(tt.stream); {
				// The pause lets the relay see small packets, and the timeout shows that it holds back.
				testwait.Pace(t.Context(), 50*time.Microsecond)
				h.must(sender.SetWriteDeadline(time.Now().Add(20 * time.Millisecond)))
				n, err := io.WriteString(sender, tt.stream[sent:min(sent+8<<10, len(tt.stream))])
				sent += n
				if underWay := sent - got.Len(); underWay > most {
					t.Fatalf("%d bytes are on their way, want at most %d", underWay, most)
				}
				if errors.Is(err, os.ErrDeadlineExceeded) {
					_, err = io.CopyN(&got, receiver.Reader, int64(max(0, sent-got.Len()-scanned-8<<10)))
				}
				h.must(err)
			}
			_, err := io.CopyN(&got, receiver.Reader, int64(len(tt.stream)-got.Len()))
			if err != nil || got.String() != tt.stream {
				t.Errorf("the bytes differ: %v", err)
			}
		})
	}
}

// TestRelayHoldsBackOwnCommands: the node reads no faster than it answers, as after a refused upload.
func TestRelayHoldsBackOwnCommands(t *testing.T) {
	t.Parallel()
	const lines, most = 1000, 256 << 10
	filler := strings.Repeat("QUJD", 500)
	for _, line := range []string{filler + "\r\n", "a COMPRESS " + filler + "\r\n"} {
		h := newRelayHost(t)
		s := h.session("IMAP4rev1")
		var writer sync.WaitGroup
		writer.Go(func() { io.WriteString(s.client, strings.Repeat(line, lines)) })
		for range lines {
			answer := s.client.line() + "\r\n"
			received := h.server.Stats().Received
			answered := h.server.Stats().Sent / uint64(len(answer))
			if kept := int(received) - int(answered)*len(line); kept > most {
				t.Fatalf("%.12q: the node keeps %d bytes, want at most %d", line, kept, most)
			}
		}
		writer.Wait()
	}
}

// TestRelayKeepsInputAfterUnauthenticate: pipelined input of any size reaches the next login's backend.
func TestRelayKeepsInputAfterUnauthenticate(t *testing.T) {
	t.Parallel()
	h := newRelayHost(t)
	for i, size := range []int{1, 4000, 4096, 20_000, 60_000, 300_000} {
		s := h.logIn(h.newBackend("IMAP4rev1"), i%2 == 1)
		h.newBackend("IMAP4rev1")
		last := h.newBackend("IMAP4rev1")
		text := strings.Repeat("x", size)
		input := strings.Repeat("a UNAUTHENTICATE\r\nb LOGIN alice secret\r\n", 2) + fmt.Sprintf("c APPEND x {%d+}\r\n%s\r\n", size, text)
		var writer sync.WaitGroup
		writer.Go(func() { io.WriteString(s.client, input) })
		last.backend.expect("c APPEND")
		if got := last.backend.line(); got != text {
			t.Errorf("got %d bytes, want %d", len(got), size)
		}
		writer.Wait()
	}
}

// TestRelayBlocksNobody: while a call for one session blocks, another session gets its answers.
func TestRelayBlocksNobody(t *testing.T) {
	t.Parallel()
	answer := func(command, answer string) func(relayed) {
		return func(s relayed) {
			s.client.send(command + "\r\n")
			s.backend.expect(command)
			s.backend.send(answer + "\r\n")
		}
	}
	for call, provoke := range map[string]func(relayed){
		"Log":     answer("a SELECT Missing", "a NO missing"),
		"Changed": answer("a DELETE x", "a OK deleted"),
		"Follow":  func(s relayed) { s.client.send("a IDLE\r\n") },
		"Write":   func(s relayed) { s.client.send("a NOOP\r\n") },
		"Close":   func(s relayed) { s.backend.Close() },
	} {
		t.Run(call, func(t *testing.T) {
			t.Parallel()
			h := newRelayHost(t)
			bystander := h.session("IMAP4rev1")
			s := h.newBackend("IMAP4rev1")
			s.own.link.Fenced = call == "Write"
			s = h.logIn(s, false)
			for range 10 { // the poller serves only sessions that are parked
				s.pass("n NOOP", "n OK done")
				bystander.pass("n NOOP", "n OK done")
			}

			blocked, released := make(chan struct{}), make(chan struct{})
			defer close(released)
			block := sync.OnceFunc(func() {
				close(blocked)
				<-released
			})
			h.onCall.Store(new(onCall(func(name string) {
				if name == call {
					block()
				}
			})))
			provoke(s)
			select {
			case <-blocked:
			case <-time.After(testTimeout):
				t.Fatal("there was no such call")
			}
			io.WriteString(s.client, "b NOOP\r\n") // its other direction must not make the poller wait either
			for range 10 {
				bystander.pass("n NOOP", "n OK done")
			}
		})
	}
}

// TestRelayFindsLostClient: a session ends although its input is not read, and its backend hangs.
func TestRelayFindsLostClient(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(relayed){
		"half-closed": func(s relayed) {
			s.socket.CloseWrite()
			s.backend.gone()
		},
		"held": func(s relayed) {
			s.client.send("a IDLE\r\nDONE\r\n")
			s.backend.expect("a IDLE")
		},
		"uploading": func(s relayed) {
			s.client.send("a APPEND x {1000000000+}\r\n")
			for !s.own.link.Socket.Backlogged() {
				s.client.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
				s.client.Write(make([]byte, 64<<10))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newRelayHost(t)
			s := h.session("IMAP4rev1")
			prepare(s)
			h.must(s.socket.SetLinger(0))
			h.must(s.socket.Close())
			testwait.Until(t, "the backend's connection is closed", s.own.closed.Load)
		})
	}
}
