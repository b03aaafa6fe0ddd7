package imapserver

import (
	"context"
	"sync/atomic"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/tracker"
)

// searchCommands reads and answers SEARCH, ESEARCH, SORT, THREAD and CANCELUPDATE.
type searchCommands struct {
	client   searchCommandsClient
	current  *commandState
	dec      *imapwire.Decoder
	enc      *imapwire.Encoder
	enabled  extension
	account  *account
	session  *session           // nil unless selected
	rows     *[]tracker.FlagRow // the connection's buffer
	access   access
	searcher *searcher
	sorter   *sorter

	settings *atomic.Pointer[Settings]
}

// A searchCommandsClient is the part of a conn that searchCommands uses.
type searchCommandsClient interface {
	ctx() context.Context
	allowNews(items *imapwire.FetchItems) error
	announceSearched(keys imapwire.SearchKey) error
	flushFull() error
	logOpened(box *mailstore.Info)
	names(counts bool) ([]listed, error)
	requireModSeqs(used bool) error
	useCondStore()
}

func (c *conn) searches() searchCommands {
	return searchCommands{
		client:   c,
		current:  &c.commandState,
		dec:      &c.dec,
		enc:      &c.enc,
		enabled:  c.enabled,
		account:  &c.account,
		session:  c.session,
		rows:     &c.rows,
		access:   c.access(),
		searcher: c.searcher(),
		sorter:   c.sorter(),
		settings: &c.srv.settings,
	}
}

// search is SEARCH and UID SEARCH (RFC 9051 §6.4.4, RFC 5182).
func (cmd searchCommands) search() error {
	args, err := cmd.dec.Search()
	if err != nil {
		return cmd.unsave(&args, err)
	}
	updated, err := cmd.newContext(&args)
	if err != nil {
		return cmd.unsave(&args, err)
	}
	s := cmd.searcher.newSearch()
	s.ends = endsOf(&args)
	found, err := cmd.findFor(s, &args)
	if err != nil {
		return cmd.unsave(&args, err)
	}
	if err := cmd.writeFound(&args, found); err != nil {
		return err
	}
	cmd.startContext(updated, s, found.uids)
	return nil
}

// findFor evaluates the search keys of a command.
func (cmd searchCommands) findFor(s *search, args *imapwire.Search) (found, error) {
	if err := cmd.client.requireModSeqs(args.ModSeq); err != nil {
		return found{}, err
	}
	if err := cmd.client.announceSearched(args.Key); err != nil {
		return found{}, err
	}
	if args.ModSeq {
		cmd.client.useCondStore()
	}
	s.needsOnlyUIDs = !args.ModSeq && !args.Update
	return cmd.searcher.find(s, args.Key)
}

// unsave empties the saved result of a search if a command that should have replaced it fails with
// NO (RFC 5182 §2.1). It returns err.
func (cmd searchCommands) unsave(args *imapwire.Search, err error) error {
	if args.Extended && args.Return.ReturnSave {
		if st := statusFor(err); st != nil && st.kind == imap.StatusResponseTypeNo {
			cmd.session.saved = nil
		}
	}
	return err
}
