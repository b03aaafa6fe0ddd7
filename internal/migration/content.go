package migration

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/spool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// A messageRef identifies a message of an inventory.
type messageRef struct {
	mailbox     string
	uidValidity uint32
	uid         imap.UID
	fingerprint
}

func refOf(b imapimport.Mailbox, m imapimport.Message) messageRef {
	return messageRef{b.Name, b.UIDValidity, m.UID, fingerprintOf(m)}
}

func refsOf(boxes ...imapimport.Mailbox) (list []messageRef) {
	for _, b := range boxes {
		for _, m := range b.Messages {
			list = append(list, refOf(b, m))
		}
	}
	return list
}

// A section is the part of a message that is read (RFC 9051 §6.4.5).
type section string

const (
	wholeMessage section = ""
	onlyHeader   section = "HEADER"
)

// A digest is the SHA-256 of a section.
type digest [sha256.Size]byte

func digestOf(r io.Reader) (digest, error) {
	hash := sha256.New()
	_, err := io.Copy(hash, r)
	return digest(hash.Sum(nil)), err
}

// digests returns the digests of the messages that the account still has.
func (a *account) digests(ctx context.Context, list []messageRef, part section) (map[messageRef]digest, error) {
	found := make(map[messageRef]digest, len(list))
	err := a.read(ctx, list, part, func(m messageRef, text io.Reader) (err error) {
		found[m], err = digestOf(text)
		return err
	})
	return found, err
}

// A textReader gets the text of a message, which is valid until it returns.
type textReader func(m messageRef, text io.Reader) error

// read calls f for each of these messages that the account still has. The built-in store always gives the
// whole message.
func (a *account) read(ctx context.Context, list []messageRef, part section, f textReader) error {
	if len(list) == 0 {
		return nil
	}
	if a.remote == nil {
		return readFromStore(ctx, a.store, list, f)
	}
	c, err := a.remote.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	byMailbox := map[string][]messageRef{}
	for _, m := range list {
		byMailbox[m.mailbox] = append(byMailbox[m.mailbox], m)
	}
	for name, some := range byMailbox {
		if err := readFromMailbox(ctx, c, some, part, f); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// readFromMailbox is read for messages of one mailbox on a backend.
func readFromMailbox(ctx context.Context, c *imapclient.Conn, list []messageRef, part section, f textReader) error {
	selected := imapclient.Select{Mailbox: list[0].mailbox, ReadOnly: true}
	err := c.Do(ctx, &selected)
	if imapclient.VerdictOf(err).Kind == mailbox.NonExistent || err == nil && selected.UIDValidity != list[0].uidValidity {
		return nil
	}
	if err != nil {
		return err
	}
	wanted := make(map[imap.UID]messageRef, len(list))
	uids := make([]imap.UID, len(list))
	for i, m := range list {
		wanted[m.uid] = m
		uids[i] = m.uid
	}
	slices.Sort(uids)
	for some := range uidset.Chunks(imap.UIDSetNum(uids...), mailstore.ChunkSize) {
		responses := c.Fetch(ctx, imapclient.Fetch{UIDs: some, Items: "UID BODY.PEEK[" + string(part) + "]"})
		for responses.Next() {
			if err := readResponse(responses, wanted, f); err != nil {
				return err
			}
		}
		if err := responses.Close(); err != nil {
			return err
		}
	}
	return nil
}

// readResponse passes the text in one FETCH response to f. A server may send the text before the UID.
func readResponse(responses *imapclient.Messages, wanted map[imap.UID]messageRef, f textReader) error {
	var text spool.Spool
	defer text.Close()
	var uid imap.UID
	for item := responses.Item(); item != nil; item = responses.Item() {
		switch {
		case item.Name == "UID":
			uid = imap.UID(item.Number)
		case item.Body != nil && text.Size() == 0 && item.Body.Size() <= transfer.MaxMessage:
			_, err := io.Copy(&text, item.Body)
			if err != nil {
				return err
			}
		}
	}
	m, isWanted := wanted[uid]
	// Servers send an empty text for a message that they cannot read.
	if !isWanted || responses.Damaged() || text.Size() == 0 && m.Size > 0 {
		return nil
	}
	return f(m, text.Reader())
}

func readFromStore(ctx context.Context, store imapimport.Store, list []messageRef, f textReader) error {
	infos, err := store.List(ctx)
	if err != nil {
		return err
	}
	for _, m := range list {
		i := slices.IndexFunc(infos, func(info mailstore.Info) bool { return info.Name == m.mailbox && info.UIDValidity == m.uidValidity })
		if i < 0 {
			continue
		}
		body, err := store.Body(ctx, infos[i].ID, m.uid)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			continue
		}
		if err == nil {
			err = errors.Join(f(m, body), body.Close())
		}
		if err != nil {
			return fmt.Errorf("%s, UID %d: %w", m.mailbox, m.uid, err)
		}
	}
	return nil
}

// maxCandidates limits the messages that are read in search of the duplicate of one message.
const maxCandidates = 20

// A sizeIndex has the messages of an account by their size.
type sizeIndex map[int64][]messageRef

func indexBySize(list []messageRef) sizeIndex {
	index := sizeIndex{}
	for _, m := range list {
		index[m.Size] = append(index[m.Size], m)
	}
	return index
}

// candidates returns the messages outside of the mailbox of m that may have its bytes, beginning with
// those of the same date. A client that files mail by APPEND may give it another date.
func (index sizeIndex) candidates(m messageRef) []messageRef {
	var sameDate, others []messageRef
	for _, other := range index[m.Size] {
		switch {
		case other.mailbox == m.mailbox:
		case other.Received == m.Received:
			sameDate = append(sameDate, other)
		case len(others) < maxCandidates:
			others = append(others, other)
		}
	}
	list := append(sameDate, others...)
	return list[:min(len(list), maxCandidates)]
}

// findDuplicates returns the suspects whose bytes the account also has in another mailbox, in one of the
// messages in index.
func (a *account) findDuplicates(ctx context.Context, suspects []messageRef, index sizeIndex) (map[messageRef]bool, error) {
	needed := map[messageRef]bool{}
	for _, m := range suspects {
		for _, other := range index.candidates(m) {
			needed[m] = true
			needed[other] = true
		}
	}
	digests, err := a.digests(ctx, slices.Collect(maps.Keys(needed)), wholeMessage)
	if err != nil {
		return nil, err
	}
	duplicates := map[messageRef]bool{}
	for _, m := range suspects {
		own, wasRead := digests[m]
		if wasRead && slices.ContainsFunc(index.candidates(m), func(other messageRef) bool { return digests[other] == own }) {
			duplicates[m] = true
		}
	}
	return duplicates, nil
}
