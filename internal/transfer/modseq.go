package transfer

import (
	"context"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// modSeqReserve is the distance above the other server's HIGHESTMODSEQ. It covers the changes
	// there until the cutover, and those that the server's files do not show.
	modSeqReserve = 1 << 32
	// maxKnownModSeq leaves room for further changes: a mod-sequence has 63 bits (RFC 7162 §7).
	maxKnownModSeq = 1 << 62
)

// RaiseModSeq puts all mod-sequences of a mailbox above those that clients may know from another
// server with the same UIDVALIDITY (RFC 7162 §3.1). known is the HIGHESTMODSEQ there, or 0. Clients
// then compare all flags once.
//
// The error is of kind Cannot unless the store has the method
// RaiseModSeq(context.Context, mailbox.ID, mailbox.ModSeq) error, as those of package admin do.
func RaiseModSeq(ctx context.Context, store Store, box mailstore.Info, known mailbox.ModSeq) error {
	const op = "raise the mod-sequence"
	if box.ModSeq >= known+modSeqReserve/2 && known <= maxKnownModSeq {
		return nil
	}
	if known > maxKnownModSeq {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "the value of the other server is too high"}
	}
	return store.RaiseModSeq(ctx, box.ID, known+modSeqReserve)
}

// The header of dovecot.index.log, in version 1.3.
const (
	logHeaderSize = 40
	logModSeqAt   = 24 // the HIGHESTMODSEQ before the first change in the log
)

// readLogModSeq returns the mod-sequence at which the dovecot.index.log of a Maildir begins, or 0.
// The log is optional, and Dovecot may keep it elsewhere.
func (root sourceRoot) readLogModSeq(path string) mailbox.ModSeq {
	file, err := root.open(filepath.Join(path, dovecotLogFile))
	if err != nil {
		return 0
	}
	defer file.Close()
	b := make([]byte, logHeaderSize)
	if _, err := io.ReadFull(file, b); err != nil {
		return 0
	}
	if _, err := parseLogHeader(b); err != nil {
		return 0
	}
	return mailbox.ModSeq(binary.LittleEndian.Uint64(b[logModSeqAt:]))
}

// writeLogModSeq writes a dovecot.index.log without changes. Dovecot then gives all messages of the
// Maildir mod-sequences above highest.
func writeLogModSeq(path string, highest mailbox.ModSeq) error {
	now := uint32(time.Now().Unix())
	b := make([]byte, logHeaderSize)
	b[0], b[1] = 1, 3 // version
	binary.LittleEndian.PutUint16(b[2:], logHeaderSize)
	binary.LittleEndian.PutUint32(b[4:], now)  // identifies the index
	binary.LittleEndian.PutUint32(b[8:], 1)    // the number of the log
	binary.LittleEndian.PutUint32(b[20:], now) // creation
	binary.LittleEndian.PutUint64(b[logModSeqAt:], uint64(highest))
	b[32] = 1 // little-endian
	return os.WriteFile(filepath.Join(path, dovecotLogFile), b, 0o600)
}
