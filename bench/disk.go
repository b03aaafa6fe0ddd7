package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// disk measures the bytes that mails with an attachment take.
func disk(imapd string) []scene {
	const users = 50
	delivery := func(name, label string, mails, recipients int) measurement {
		return measurement{
			name: name,
			rows: []row{{name + "_factor", label, "factor"}},
			run: func(ctx context.Context, on, _ *server) (map[string]float64, error) {
				return deliveredOnDisk(ctx, on, mails, recipients)
			},
		}
	}
	return []scene{{
		table: "disk",
		users: users,
		once:  true,
		peers: []peer{
			starling("Starling", imapd, 1, receiving("sqlite", false)),
			dovecotPeer("Dovecot", dovecot.Config{Format: "sdbox", Services: true}),
			starling("Starling, PostgreSQL", imapd, 1, receiving("postgres", false)),
		},
		prepare: new(delivery("first", "", 1, users)), // creates the mailboxes
		list: []measurement{
			delivery("attachment", "a mail with an attachment of 1 MB, times its size", 20, 1),
			delivery("recipients", "the same for 50 recipients, times its size", 10, users),
		},
	}}
}

// deliveredOnDisk delivers mails with a random attachment, and compares the growth of the store with
// their size.
func deliveredOnDisk(ctx context.Context, on *server, mails, recipients int) (map[string]float64, error) {
	before, err := restingUse(ctx, on)
	if err != nil {
		return nil, err
	}
	sent := 0
	for range mails {
		mail := mailWithAttachment(1_000_000)
		if err := deliver(on, mail, recipients); err != nil {
			return nil, err
		}
		sent += len(mail)
	}
	after, err := restingUse(ctx, on)
	return map[string]float64{"factor": float64(after-before) / float64(sent)}, err
}

// mailWithAttachment returns a mail whose attachment cannot be compressed, like a picture.
func mailWithAttachment(size int) string {
	file := make([]byte, size)
	rand.New(rand.NewSource(rand.Int63())).Read(file)
	var b strings.Builder
	b.WriteString("From: sender@example.com\r\nSubject: A picture\r\nMIME-Version: 1.0\r\n")
	b.WriteString("Content-Type: image/jpeg\r\nContent-Transfer-Encoding: base64\r\n\r\n")
	const bytesPerLine = 57 // 76 characters of base64
	for line := range slices.Chunk(file, bytesPerLine) {
		b.WriteString(base64.StdEncoding.EncodeToString(line) + "\r\n")
	}
	return b.String()
}

// deliver sends one mail by LMTP to the first users.
func deliver(to *server, mail string, recipients int) error {
	var addresses []string
	for i := range recipients {
		addresses = append(addresses, fmt.Sprintf(userPattern, i+1)+to.domain)
	}
	return rawclient.Deliver(to.lmtp[0], mail, addresses...)
}

// largeOnDisk returns the size of the search index, and of everything else. Replaced blocks of the
// index and free pages count as mail.
func largeOnDisk(ctx context.Context, on, _ *server) (map[string]float64, error) {
	figures, index := map[string]float64{}, int64(0)
	if on.index != nil {
		var err error
		if index, err = on.index(ctx); err != nil {
			return nil, err
		}
		figures["index_mb"] = float64(index) / 1e6
	}
	all, err := restingUse(ctx, on)
	figures["mail_mb"] = float64(all-on.empty-index) / 1e6
	return figures, err
}

// restingUse returns the bytes on disk after a restart, which empties the log of the embedded store.
func restingUse(ctx context.Context, on *server) (int64, error) {
	if err := on.restart(ctx); err != nil {
		return 0, err
	}
	return on.disk(ctx)
}

// diskUse returns the bytes that the files in a directory take. A file with several names counts once.
func diskUse(dir string) (size int64, err error) {
	seen := map[uint64]bool{}
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st syscall.Stat_t
		if err == nil {
			err = syscall.Lstat(path, &st)
		}
		if errors.Is(err, fs.ErrNotExist) { // a temporary file
			return nil
		}
		if err == nil && !seen[st.Ino] {
			seen[st.Ino] = true
			size += st.Blocks * 512
		}
		return err
	})
	return size, err
}

// databaseUse returns the bytes of a database without its log, and of the directory with its blobs.
func databaseUse(db *pgtest.Server, dir string) (int64, error) {
	out, err := db.Tool("psql", "-XAtc", "SELECT pg_database_size('postgres')", "postgres").Output()
	if err != nil {
		return 0, fmt.Errorf("size of the database: %w", err)
	}
	size, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	files, failed := diskUse(dir)
	return size + files, errors.Join(err, failed)
}

// awaitIndex waits until the search index lacks only the newest messages, and returns its size.
func awaitIndex(ctx context.Context, n *node.Node) (int64, error) {
	const batch = 64 // the indexer waits for so many messages
	for {
		out, err := n.Run(ctx, "", "index", "status", "--json")
		if err != nil {
			return 0, err
		}
		var boxes []struct {
			State struct{ Unindexed, Size int64 }
		}
		if err := json.Unmarshal([]byte(out), &boxes); err != nil {
			return 0, err
		}
		size, complete := int64(0), true
		for _, box := range boxes {
			size += box.State.Size
			if box.State.Unindexed >= batch {
				complete = false
			}
		}
		if complete {
			return size, nil
		}
		if err := pause.Sleep(ctx, time.Second); err != nil {
			return 0, err
		}
	}
}
