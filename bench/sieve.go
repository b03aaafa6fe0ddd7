package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

const (
	// filteredMails are enough for the kernel's ticks of 10 ms.
	filteredMails = 500
	// filteredMailbox gets the mail from the last rule of a script.
	filteredMailbox = "Filtered"
)

// sieveCost measures deliveries through scripts of several lengths. Each length has a user of its own.
func sieveCost(imapd string) []scene {
	delivery := func(user, rules int, label string) measurement {
		name := fmt.Sprint("sieve_", rules)
		return measurement{
			name: name,
			rows: []row{cpu(name, label)},
			run: func(ctx context.Context, on, _ *server) (map[string]float64, error) {
				spent, err := deliverFiltered(ctx, on, fmt.Sprintf(userPattern, user), rules)
				return map[string]float64{"server_cpu_ms_per_op": spent}, err
			},
		}
	}
	return []scene{{
		table: "sieve",
		users: 3,
		peers: []peer{
			starling("Starling", imapd, 1, receiving("sqlite", false)),
			dovecotPeer("Dovecot", lmtpDovecot),
			starling("Starling, PostgreSQL", imapd, 1, receiving("postgres", false)),
		},
		list: []measurement{
			delivery(1, 0, "a delivery without a script"),
			delivery(2, 20, "with 20 rules"),
			delivery(3, 400, "with 400 rules"),
		},
	}}
}

// deliverFiltered returns the CPU time of one delivery to a user with so many rules, in milliseconds.
func deliverFiltered(ctx context.Context, on *server, user string, rules int) (float64, error) {
	box := "INBOX"
	if rules > 0 {
		box = filteredMailbox
		err := on.putScript(ctx, user, sortingScript(rules))
		if err != nil {
			return 0, err
		}
	}
	client, err := rawclient.DialLMTP(on.lmtp[0])
	if err != nil {
		return 0, err
	}
	defer client.Close()
	sent := 0
	send := func() error {
		sent++
		return client.SendPipelined(listMail(sent), user+on.domain)
	}
	err = send() // compiles the script, and creates its mailbox
	if err != nil {
		return 0, err
	}
	spent, err := cpuMilliseconds(on.pids, filteredMails, send)
	if err != nil {
		return 0, err
	}
	// A faulty script would be cheap, and leave this mailbox without its last message.
	return spent, withClient(on, user, func(run func(...string) error) error {
		return run("SELECT "+box, fmt.Sprintf("FETCH %d UID", sent))
	})
}

// sortingScript returns rules as webmail writes them. A listMail passes all, and matches the last one.
func sortingScript(rules int) string {
	tests := []string{
		`header :contains "subject" "project %d"`,
		`address :is "from" "person%d@example.com"`,
		`header :matches "list-id" "*<list%d.*>"`,
		`anyof (address :domain :is ["to", "cc"] "team%d.example.com", size :over 20M)`,
	}
	var script strings.Builder
	script.WriteString("require [\"fileinto\", \"mailbox\"];\r\n")
	for n := range rules - 1 {
		test := fmt.Sprintf(tests[n%len(tests)], n)
		fmt.Fprintf(&script, "if %s { fileinto \"Folder%d\"; stop; }\r\n", test, n)
	}
	fmt.Fprintf(&script, "if header :contains \"list-id\" \"talk.example.net\" { fileinto :create %q; }\r\n", filteredMailbox)
	return script.String()
}

// listMail returns a mail of about 5 KB that has come through a mailing list.
func listMail(n int) string {
	const received = "Received: from mx.example.net (mx.example.net [192.0.2.1])\r\n" +
		"\tby mail.example.org (Postfix) with ESMTPS id 4cZQ1n0xVbz1; Mon, 5 Jan 2026 10:00:00 +0000\r\n"
	const fields = "Date: Mon, 5 Jan 2026 10:00:00 +0000\r\nTo: Talk <talk@example.net>\r\n" +
		"Cc: =?utf-8?q?Zo=C3=AB?= <zoe@example.net>, ann@example.net\r\nList-Id: Small talk <talk.example.net>\r\n" +
		"List-Unsubscribe: <mailto:talk-leave@example.net>\r\nMIME-Version: 1.0\r\nContent-Type: text/plain; charset=utf-8\r\n"
	return strings.Repeat(received, 4) + fields + siteMail(n)
}

// uploadScript stores and activates a script by ManageSieve (RFC 5804).
func uploadScript(address, user, text string) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	credentials := base64.StdEncoding.EncodeToString([]byte("\x00" + user + "\x00" + password))
	lines := bufio.NewScanner(conn)
	for _, command := range []string{
		"", // the greeting
		fmt.Sprintf("AUTHENTICATE \"PLAIN\" %q\r\n", credentials),
		fmt.Sprintf("PUTSCRIPT \"main\" {%d+}\r\n%s\r\n", len(text), text),
		"SETACTIVE \"main\"\r\n",
	} {
		_, err := io.WriteString(conn, command)
		if err == nil {
			err = awaitSieveOK(lines)
		}
		if err != nil {
			return fmt.Errorf("ManageSieve: %w", err)
		}
	}
	return nil
}

func awaitSieveOK(lines *bufio.Scanner) error {
	for lines.Scan() {
		switch word, _, _ := strings.Cut(lines.Text(), " "); word {
		case "OK":
			return nil
		case "NO", "BYE":
			return errors.New(lines.Text())
		}
	}
	return cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
}
