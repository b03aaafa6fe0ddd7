package imapserver

import (
	"context"
	"encoding/binary"
	"io"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver/internal/sorting"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A sorter sorts and threads messages of the selected mailbox. It does not write the result.
type sorter struct {
	client  sorterClient
	current *commandState
	user    *connUser
	account *account
	session *session

	settings *atomic.Pointer[Settings]
	sorted   *sorting.Cache
	sampled  *sampleCache
	queue    *sortQueue
	workers  *searchWorkers
	log      *zerolog.Logger
}

// A sorterClient is the part of a conn that a sorter uses.
type sorterClient interface {
	waitingClient
	log(e *zerolog.Event) *zerolog.Event
}

func (c *conn) sorter() *sorter {
	c.lastSorter = sorter{
		client:   c,
		current:  &c.commandState,
		user:     &c.user,
		account:  &c.account,
		session:  c.session,
		settings: &c.srv.settings,
		sorted:   &c.srv.sorted,
		sampled:  &c.srv.sampled,
		queue:    &c.srv.sorting,
		workers:  &c.srv.workers,
		log:      &c.srv.opts.Log,
	}
	return &c.lastSorter
}

// sortValues returns the values of each key for the messages of f. Values that no earlier command
// needed are read from the store. sortValues removes messages from f that were expunged meanwhile.
func (so *sorter) sortValues(s *search, f *found, keys []sorting.Key) (sorting.Selection, error) {
	box := so.sortedMailbox() // it may change while the values are read
	if err := so.account.messages.inheritSortValues(so, box); err != nil {
		return sorting.Selection{}, err
	}
	table := so.sortTable(box)
	values, lack := table.Select(keys, f.uids)
	if lack == nil {
		return values, nil
	}
	so.current.progress.countBy(nil) // the search has ended, so the client is no longer told its progress
	batches, err := so.readSortValues(s, lack)
	so.keepSortValues(box, batches) // also after an error, so that the client's next attempt takes less time
	if err != nil {
		return sorting.Selection{}, err
	}
	table = table.With(batches)
	values, lack = table.Select(keys, f.uids)
	if lack != nil {
		f.remove(lack.UIDs)
		values, _ = table.Select(keys, f.uids)
	}
	return values, nil
}

// sortTable returns the values in memory for the selected mailbox.
func (so *sorter) sortTable(box sorting.Mailbox) *sorting.Table {
	table := so.sorted.Get(box)
	if count, _ := so.session.view.Told(); table.Len() > 2*int(count)+pageSize {
		return new(sorting.Table) // most of its messages are expunged
	}
	return table
}

// keepSortValues adds values to those in memory. Other connections may have added values since the
// last call of sortTable.
func (so *sorter) keepSortValues(box sorting.Mailbox, batches []*sorting.Batch) {
	limit := int(so.settings.Load().SortMemory)
	table := so.sortTable(box).With(batches)
	if table.Bytes() > limit {
		table = new(sorting.Table).With(batches)
	}
	so.sorted.Put(box, table, limit)
}

func (so *sorter) sortedMailbox() sorting.Mailbox {
	id := so.session.box
	content := so.account.contentKey(so.session.box)
	binary.BigEndian.PutUint64(id[:], binary.BigEndian.Uint64(id[:])^content)
	return sorting.Mailbox{ID: id, UIDValidity: so.session.view.UIDValidity()}
}

// readSortValues reads missing values from the store or from a backend. After an error, the
// result has the values read so far.
func (so *sorter) readSortValues(s *search, lack *sorting.Lack) ([]*sorting.Batch, error) {
	r := sortReader{sorter: so, search: s, keys: lack.Keys, limit: so.settings.Load().SortMemory}
	for _, key := range r.keys {
		switch key {
		case sorting.Arrival:
			r.fields |= mailstore.FieldReceived
		case sorting.Size:
			r.fields |= mailstore.FieldSize
		default:
			r.fields |= mailstore.FieldReceived | mailstore.FieldStructure
		}
	}
	if slices.Contains(r.keys, sorting.Sent) && slices.Max(r.keys) <= sorting.Size { // no key needs a text
		r.fields |= mailstore.FieldSent
	}
	return so.account.messages.sortValues(&r, lack.UIDs)
}

// sortChunks is the largest number of chunks that the workers of one sortReader divide among them.
const sortChunks = 8

// A sortReader reads the values by which messages are sorted. Several workers may share it.
type sortReader struct {
	sorter  *sorter
	search  *search
	keys    []sorting.Key
	fields  mailstore.Fields // that the keys need
	chunks  []imap.UIDSet
	next    atomic.Int64     // index of the next chunk to be taken
	batches []*sorting.Batch // for each chunk that a worker has taken
	limit   int64            // for the memory of all batches
	bytes   atomic.Int64     // memory of all batches
}

// work reads chunks until none is left.
func (r *sortReader) work(ctx context.Context, alive func() error) error {
	var page mailstore.Page
	var header message.SortData
	for {
		n := int(r.next.Add(1)) - 1
		if n >= len(r.chunks) {
			return nil
		}
		batch := sorting.NewBatch(r.keys)
		r.batches[n] = batch
		for err := range r.search.pages(ctx, r.chunks[n], r.fields, &page) {
			if err == nil {
				err = alive()
			}
			if err != nil {
				return err
			}
			for i := range page.Rows {
				row := &page.Rows[i]
				if r.fields&mailstore.FieldSent != 0 && len(row.Structure) == 0 {
					header.Date = row.Sent
				} else if r.fields&mailstore.FieldStructure != 0 {
					if err := message.DecodeSortData(row.Structure, &header); err != nil {
						r.sorter.logDamaged(row.UID, err)
					}
				}
				m := sorting.Message{UID: row.UID, Received: row.Received, Size: row.Size, Header: &header}
				if err := r.add(batch, m); err != nil {
					return err
				}
			}
		}
	}
}

func (so *sorter) logDamaged(uid imap.UID, err error) {
	so.client.log(so.log.Error()).Err(err).Str("mailbox", so.session.name).Uint32("uid", uint32(uid)).
		Msg("damaged message: it is sorted like a message without a header")
}

// add adds a message to a batch, unless the batches need too much memory.
func (r *sortReader) add(batch *sorting.Batch, m sorting.Message) error {
	before := batch.Bytes()
	batch.Add(m)
	if r.bytes.Add(int64(batch.Bytes()-before)) > r.limit {
		return errSortMemory
	}
	return nil
}

// errSortMemory is the answer if one command needs more memory than all mailboxes together may
// have.
var errSortMemory = no(imap.ResponseCodeLimit, "too many messages to be sorted at a time: add search keys")

// sortedHeader requests the header fields by which messages are sorted and threaded.
var sortedHeader = imapwire.FetchSection{
	Peek:         true,
	Specifier:    imap.PartSpecifierHeader,
	HeaderFields: []string{"DATE", "SUBJECT", "FROM", "TO", "CC", "MESSAGE-ID", "IN-REPLY-TO", "REFERENCES"},
}

// remoteSortValues reads the given fields of messages from a backend, and calls the function add
// for each message. So the messages of every backend can be sorted, and in the same order as those
// in the store.
func (so *sorter) remoteSortValues(from mailstore.Backend, uids imap.UIDSet, fields mailstore.Fields, add func(sorting.Message) error) error {
	items := imapwire.FetchItems{InternalDate: fields&mailstore.FieldReceived != 0, Size: fields&mailstore.FieldSize != 0}
	if fields == mailstore.FieldReceived {
		items.Size = true // otherwise the answer would lack messages whose date is invalid
	}
	if fields&mailstore.FieldStructure != 0 {
		items.Sections = []imapwire.FetchSection{sortedHeader}
	}
	r := remoteHeader{parser: message.NewParser(message.Limits{}), add: add, items: immutableItems(&items)}
	return whileConnected(so.client, func(ctx context.Context) error {
		answer := so.session.askRemote(ctx, from, uids, &items)
		for uid := answer.Next(); uid != 0; uid = answer.Next() {
			if err := r.next(answer, uid); err != nil {
				answer.Close()
				return err
			}
		}
		if err := answer.Close(); err != nil && mailbox.KindOf(err) != mailbox.Expunged {
			return err
		}
		return r.addIncomplete()
	})
}

// A remoteHeader turns the answers of a backend into messages to be sorted. Each message is
// valid until the next one is read.
type remoteHeader struct {
	parser *message.Parser
	stored []byte
	header message.SortData
	add    func(sorting.Message) error
	items  int // requested for each message
	// The last message, if its answer lacked an item; UID 0: none. Either the connection has failed
	// between two items, or the backend has no valid value, for example for INTERNALDATE. The
	// message is only added if the backend goes on after it, or ends without an error.
	incomplete sorting.Message
}

// next reads and adds the current message.
func (r *remoteHeader) next(answer mailstore.Relayed, uid imap.UID) error {
	if err := r.addIncomplete(); err != nil {
		return err
	}
	m, items, err := r.read(answer)
	if err != nil {
		return err
	}
	m.UID = uid
	if items < r.items {
		r.incomplete = m
		return nil
	}
	return r.add(m)
}

func (r *remoteHeader) addIncomplete() error {
	m := r.incomplete
	r.incomplete = sorting.Message{}
	if m.UID == 0 {
		return nil
	}
	return r.add(m)
}

// read reads the current message, and returns the number of its items.
func (r *remoteHeader) read(answer mailstore.Relayed) (m sorting.Message, items int, err error) {
	r.parser.Reset()
	for item := answer.Item(); item != nil && err == nil; item = answer.Item() {
		items++
		switch {
		case item.Name == "INTERNALDATE":
			m.Received, err = time.Parse(`"_2-Jan-2006 15:04:05 -0700"`, string(item.Value))
		case item.Name == "RFC822.SIZE":
			m.Size, err = strconv.ParseInt(string(item.Value), 10, 64)
		case item.Data != nil:
			_, err = io.Copy(r.parser, item.Data)
		}
	}
	if err != nil {
		return m, items, err
	}
	r.stored = r.parser.Finish().AppendBinary(r.stored[:0])
	m.Header = &r.header
	return m, items, message.DecodeSortData(r.stored, m.Header)
}
