package upstream

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// endlessServer is a server whose INBOX has any number of messages. Each body has as many octets as
// the client requests.
func endlessServer(tb testing.TB) *imapclient.Dialer {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go pour(c)
		}
	}()
	return &imapclient.Dialer{Addr: ln.Addr().String(), Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()}
}

func pour(c net.Conn) {
	defer c.Close()
	body := strings.Repeat(strings.Repeat("x", 74)+"\r\n", 20_000)
	const envelope = `("Mon, 2 Jan 2006 15:04:05 -0700" "Subject of some length" (("Ann" NIL "ann" "example.org")) (("Ann" NIL "ann" "example.org")) (("Ann" NIL "ann" "example.org")) (("Bob" NIL "bob" "example.org")) NIL NIL NIL "<1@example.org>")`
	w := bufio.NewWriterSize(c, 64<<10)
	fmt.Fprint(w, "* OK [CAPABILITY IMAP4rev1] hi\r\n")
	w.Flush()
	for r := bufio.NewReader(c); ; w.Flush() {
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		tag, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		rest = strings.Replace(rest, "UID FETCH 7 ", "UID FETCH 7:7 ", 1)
		var from, to, size int
		if n, _ := fmt.Sscanf(rest, "UID FETCH %d:%d (UID BODY.PEEK[]<0.%d>)", &from, &to, &size); n == 3 {
			for uid := from; uid <= to; uid++ {
				fmt.Fprintf(w, "* %d FETCH (UID %d BODY[]<0> {%d}\r\n", uid, uid, size)
				io.WriteString(w, body[:size])
				io.WriteString(w, ")\r\n")
			}
		} else if n == 2 {
			for uid := from; uid <= to; uid++ {
				fmt.Fprintf(w, "* %d FETCH (UID %d ENVELOPE %s)\r\n", uid, uid, envelope)
			}
		}
		fmt.Fprintf(w, "* OK [UIDVALIDITY 7] valid\r\n%s OK done\r\n", tag)
	}
}

// BenchmarkFetcher relays messages of one size; an operation is a message.
func BenchmarkFetcher(b *testing.B) {
	for _, size := range []int{500, 4 << 10, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			r := readOn(b, endlessServer(b))
			b.SetBytes(int64(size))
			b.ReportAllocs()
			buf := make([]byte, 32<<10)
			benchFetcher(b, r, fmt.Sprintf("BODY.PEEK[]<0.%d>", size), func(data io.Reader) {
				for {
					if _, err := data.Read(buf); err != nil {
						return
					}
				}
			})
		})
	}
}

// BenchmarkFetcherOne relays messages requested one by one; an operation is a command.
func BenchmarkFetcherOne(b *testing.B) {
	for _, size := range []int{2 << 10, 20 << 10} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			r := readOn(b, endlessServer(b))
			b.ReportAllocs()
			one := imap.UIDSet{{Start: 7, Stop: 7}}
			items := parseItems(b, fmt.Sprintf("BODY.PEEK[]<0.%d>", size))
			buf := make([]byte, 32<<10)
			for b.Loop() {
				a := r.Fetch(b.Context(), inbox, one, nil, items)
				if a.Next() != 7 {
					b.Fatal("no message")
				}
				if _, err := io.ReadFull(a.Item().Data, buf[:size]); err != nil {
					b.Fatal(err)
				}
				if uid, err := a.Next(), a.Close(); uid != 0 || err != nil {
					b.Fatal(uid, err)
				}
			}
		})
	}
}

// BenchmarkEnvelopes fetches the envelopes of a mailbox from the server and from the cache; an
// operation is a message.
func BenchmarkEnvelopes(b *testing.B) {
	for name, budget := range map[string]int{"server": -1, "cache": 64 << 20} {
		b.Run(name, func(b *testing.B) {
			r := readOn(b, endlessServer(b))
			r.cache = newCache(budget)
			b.ReportAllocs()
			benchFetcher(b, r, "ENVELOPE", func(io.Reader) {})
		})
	}
}

func benchFetcher(b *testing.B, r *reader, what string, use func(io.Reader)) {
	all := imap.UIDSet{{Start: 1, Stop: 5000}}
	items := parseItems(b, what)
	a := r.Fetch(b.Context(), inbox, all, nil, items)
	for b.Loop() {
		for a.Next() == 0 {
			if err := a.Close(); err != nil {
				b.Fatal(err)
			}
			a = r.Fetch(b.Context(), inbox, all, nil, items)
		}
		item := a.Item()
		if item == nil || item.Section == nil && len(item.Value) < 100 {
			b.Fatalf("%+v", item)
		}
		if use(item.Data); a.Item() != nil {
			b.Fatal("more than one item")
		}
	}
	a.Close()
}
