package main

import (
	"bytes"
	"context"
	"fmt"
	"net/textproto"
	"strings"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
)

const (
	listedMails     = 10_000
	downloadedMails = 1000
	downloadRounds  = 5
)

// pop3Sessions measures the CPU time of a client that finds no new mail, and of a first download.
// Each has a user of its own.
func pop3Sessions(imapd string) []scene {
	lister, downloader := fmt.Sprintf(userPattern, 1), fmt.Sprintf(userPattern, 2)
	fill := func(_ context.Context, on, _ *server) (map[string]float64, error) {
		err := fillInbox(on, lister, listedMails, func(n int) string { return report(n, 10) })
		if err != nil {
			return nil, err
		}
		err = fillInbox(on, downloader, downloadedMails, func(n int) string {
			if n%10 == 0 {
				return mailWithAttachment(150_000)
			}
			return report(n, 150)
		})
		if err != nil {
			return nil, err
		}
		// The first session fills Dovecot's cache of sizes.
		err = pop3Session(on, lister, listUIDLs)
		if err != nil {
			return nil, err
		}
		return nil, pop3Session(on, downloader, download)
	}
	timed := func(user string, rounds int, work func(*textproto.Conn) error) func(context.Context, *server, *server) (map[string]float64, error) {
		return func(_ context.Context, on, _ *server) (map[string]float64, error) {
			cpu, err := cpuMilliseconds(on.pids, rounds, func() error { return pop3Session(on, user, work) })
			return map[string]float64{"cpu": cpu}, err
		}
	}
	return []scene{{
		table: "pop3",
		users: 2,
		peers: []peer{
			starlingWithPOP3("Starling", imapd, "sqlite"),
			dovecotPeer("Dovecot", dovecot.Config{Format: "mdbox", Services: true}),
			starlingWithPOP3("Starling, PostgreSQL", imapd, "postgres"),
		},
		prepare: &measurement{name: "pop3_fill", run: fill},
		list: []measurement{
			{
				name: "pop3_uidl",
				rows: []row{{"uidl_cpu_ms", "login and UIDL among 10,000 messages", "cpu"}},
				run:  timed(lister, repetitions, listUIDLs),
			},
			{
				name: "pop3_download",
				rows: []row{{"download_cpu_ms", "login and download of 1,000 messages", "cpu"}},
				run:  timed(downloader, downloadRounds, download),
			},
		},
	}}
}

func starlingWithPOP3(name, imapd, store string) peer {
	return peer{name: name, binary: imapd, start: func(ctx context.Context, users int, behind backend) (*server, error) {
		address, err := testhost.FreeAddr()
		if err != nil {
			return nil, err
		}
		settings := receiving(store, false)
		settings["listen"] = map[string]any{"pop3": address}
		s, err := starling(name, imapd, 1, settings).start(ctx, users, behind)
		if err != nil {
			return nil, err
		}
		s.pop3 = address
		return s, nil
	}}
}

// report returns a message with a table of some rows.
func report(number, rows int) string {
	var text strings.Builder
	fmt.Fprintf(&text, "From: bob@example.net\r\nTo: ann@example.org\r\nSubject: Report %d\r\n\r\n", number)
	for row := range rows {
		fmt.Fprintf(&text, "<tr><td style=\"padding:4px\">Item %d</td></tr>\r\n", uint32(number*rows+row)*2654435761)
	}
	return text.String()
}

func fillInbox(on *server, user string, count int, text func(int) string) error {
	const batch = 100
	return withClient(on, user, func(run func(...string) error) error {
		for first := 0; first < count; first += batch {
			var command strings.Builder
			command.WriteString("APPEND INBOX")
			for n := first; n < min(first+batch, count); n++ {
				message := text(n)
				fmt.Fprintf(&command, " {%d+}\r\n%s", len(message), message)
			}
			err := run(command.String())
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func pop3Session(on *server, user string, work func(*textproto.Conn) error) error {
	conn, err := textproto.Dial("tcp", on.pop3)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.ReadLine() // the greeting
	if err != nil {
		return err
	}
	for _, command := range []string{"USER " + user, "PASS " + password} {
		err := pop3Command(conn, command)
		if err != nil {
			return err
		}
	}
	err = work(conn)
	if err != nil {
		return err
	}
	return pop3Command(conn, "QUIT")
}

func pop3Command(conn *textproto.Conn, command string) error {
	err := conn.PrintfLine("%s", command)
	if err != nil {
		return err
	}
	status, err := conn.ReadLine()
	if err == nil && !strings.HasPrefix(status, "+OK") {
		return fmt.Errorf("%s: %s", command, status)
	}
	return err
}

// pop3Lines runs a command with a multi-line response, and returns the number of its lines.
func pop3Lines(conn *textproto.Conn, command string) (int, error) {
	err := pop3Command(conn, command)
	if err != nil {
		return 0, err
	}
	for count := 0; ; count++ {
		line, err := conn.R.ReadSlice('\n')
		if err != nil || bytes.Equal(line, []byte(".\r\n")) {
			return count, err
		}
	}
}

func listUIDLs(conn *textproto.Conn) error {
	count, err := pop3Lines(conn, "UIDL")
	if err == nil && count != listedMails {
		return fmt.Errorf("UIDL lists %d messages", count)
	}
	return err
}

// download waits for each message before it asks for the next, as most clients do.
func download(conn *textproto.Conn) error {
	for n := range downloadedMails {
		_, err := pop3Lines(conn, fmt.Sprint("RETR ", n+1))
		if err != nil {
			return err
		}
	}
	return nil
}
