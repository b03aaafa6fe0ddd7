package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/proc"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

const (
	importedMails = 2000
	parentFolders = 100
	childFolders  = 20
	everydayUsers = 9  // each run needs an empty account
	repetitions   = 20 // of short work, because CPU time is counted in steps of 10 ms

	headerList = "FETCH 1:* (UID RFC822.SIZE FLAGS BODY.PEEK[HEADER.FIELDS (From To Cc Subject Date Message-ID References)])"
)

// everyday measures the CPU time of imports, and of lists of headers and folders.
func everyday(imapd string) []scene {
	usedAccounts := map[*server]int{}
	mail := measurement{
		name: "everyday_mail",
		rows: []row{
			{"import_cpu_ms", "import of a Maildir with 2,000 messages", "import"},
			{"first_headers_cpu_ms", "the first list of their headers", "first_headers"},
			{"headers_cpu_ms", "the same list again", "headers"},
		},
		run: func(ctx context.Context, on, _ *server) (map[string]float64, error) {
			usedAccounts[on]++
			return importAndList(ctx, on, fmt.Sprintf(userPattern, 1+usedAccounts[on]))
		},
	}
	folders := measurement{
		name: "everyday_folders",
		rows: []row{{"folders_cpu_ms", "LIST of 2,000 folders, level by level", "folders"}},
		run:  walkFolders,
	}
	return []scene{{
		table: "everyday",
		users: everydayUsers,
		peers: []peer{
			starling("Starling", imapd, 1, receiving("sqlite", false)),
			dovecotPeer("Dovecot", dovecot.Config{Format: "mdbox"}),
			starling("Starling, PostgreSQL", imapd, 1, receiving("postgres", false)),
		},
		prepare: &measurement{name: "everyday_create", run: createFolders},
		list:    []measurement{mail, folders},
	}}
}

// cpuMilliseconds returns the CPU time that the given processes and their descendants need for one of n
// calls of work.
func cpuMilliseconds(pids []int, n int, work func() error) (float64, error) {
	before := proc.CPUSeconds(pids)
	for range n {
		if err := work(); err != nil {
			return 0, err
		}
	}
	return (proc.CPUSeconds(pids) - before) * 1000 / float64(n), nil
}

// withClient calls work with a function that runs commands as the user.
func withClient(on *server, user string, work func(run func(commands ...string) error) error) error {
	conn, err := net.Dial("tcp", on.imap[0])
	if err != nil {
		return err
	}
	defer conn.Close()
	client := rawclient.NewIMAP(conn)
	run := func(commands ...string) error {
		for _, command := range commands {
			if _, err := client.Run(client.NextTag("a"), command); err != nil {
				return err
			}
		}
		return nil
	}
	if err := run("LOGIN " + user + " " + password); err != nil {
		return err
	}
	return work(run)
}

func importAndList(ctx context.Context, on *server, user string) (_ map[string]float64, err error) {
	dir, err := os.MkdirTemp("", "maildir")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := writeMaildir(dir); err != nil {
		return nil, err
	}
	figures := map[string]float64{}
	// The command and all servers are children of this process, and the other servers are idle.
	figures["import"], err = cpuMilliseconds([]int{os.Getpid()}, 1, func() error { return on.importMaildir(ctx, user, dir) })
	if err != nil {
		return nil, err
	}
	return figures, withClient(on, user, func(run func(...string) error) (err error) {
		if err := run("SELECT INBOX"); err != nil {
			return err
		}
		list := func() error { return run(headerList) }
		figures["first_headers"], err = cpuMilliseconds(on.pids, 1, list)
		if err != nil {
			return err
		}
		figures["headers"], err = cpuMilliseconds(on.pids, repetitions, list)
		return err
	})
}

// writeMaildir fills a directory that any user can change, because Dovecot writes its indexes there.
// Every tenth message has an attachment of 150 KB.
func writeMaildir(dir string) error {
	var errs []error
	for _, name := range []string{"", "cur", "new", "tmp"} {
		path := filepath.Join(dir, name)
		errs = append(errs, os.MkdirAll(path, 0o777), os.Chmod(path, 0o777))
	}
	for n := range importedMails {
		var text strings.Builder
		for hop := range 10 {
			const received = "Received: from mx%d.example.net by mx.example.org with ESMTPS id %X;\r\n\tMon, 4 Jan 2027 10:00:00 +0000\r\n"
			fmt.Fprintf(&text, received, hop, rand.Uint64())
		}
		fmt.Fprintf(&text, "To: ann@example.org\r\nMessage-ID: <%d@example.net>\r\n", n)
		if n%10 == 0 {
			text.WriteString(mailWithAttachment(150_000))
		} else {
			fmt.Fprintf(&text, "From: bob@example.net\r\nSubject: Report %d\r\n\r\n", n)
			for range 150 {
				fmt.Fprintf(&text, "<tr><td style=\"padding:4px\">Item %d</td></tr>\r\n", rand.Uint32())
			}
		}
		file := filepath.Join(dir, "cur", fmt.Sprintf("%d.M%d.host:2,S", 1_700_000_000+n, n))
		errs = append(errs, os.WriteFile(file, []byte(strings.ReplaceAll(text.String(), "\r\n", "\n")), 0o644))
	}
	return errors.Join(errs...)
}

func createFolders(_ context.Context, on, _ *server) (map[string]float64, error) {
	var commands []string
	for n := range parentFolders * childFolders {
		commands = append(commands, fmt.Sprintf("CREATE Customers/c%d/p%d", n/childFolders, n%childFolders))
	}
	return nil, withClient(on, fmt.Sprintf(userPattern, 1), func(run func(...string) error) error { return run(commands...) })
}

func walkFolders(_ context.Context, on, _ *server) (map[string]float64, error) {
	commands := []string{`LIST "" %`, `LIST "" Customers/%`}
	for n := range parentFolders {
		commands = append(commands, fmt.Sprintf(`LIST "" Customers/c%d/%%`, n))
	}
	figures := map[string]float64{}
	return figures, withClient(on, fmt.Sprintf(userPattern, 1), func(run func(...string) error) (err error) {
		figures["folders"], err = cpuMilliseconds(on.pids, repetitions, func() error { return run(commands...) })
		return err
	})
}
