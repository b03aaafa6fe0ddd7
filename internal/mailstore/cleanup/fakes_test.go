package cleanup

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

var errBroken = errors.New("broken")

// A memoryRecord is a RecordStore.
type memoryRecord struct {
	record           *Record
	loadErr, saveErr error
	saves            int
}

func (m *memoryRecord) Name() string { return "record" }

func (m *memoryRecord) Load(context.Context) (*Record, error) {
	if m.loadErr != nil || m.record == nil {
		return nil, m.loadErr
	}
	r := *m.record
	r.Quarantine = maps.Clone(r.Quarantine)
	return &r, nil
}

func (m *memoryRecord) Save(_ context.Context, r *Record) error {
	if m.saveErr == nil {
		m.record = new(*r)
		m.loadErr = nil
		m.saves++
	}
	return m.saveErr
}

func (m *memoryRecord) Delete(context.Context) error {
	m.record = nil
	return nil
}

// memoryBlobs has blobs whose IDs differ in their first byte.
type memoryBlobs struct {
	blob.Store
	contents           []string
	openErr, deleteErr error
	readErr            error
	deleted            int
	open               int
}

type memoryBlob struct {
	*strings.Reader
	err  error
	open *int
}

func (b memoryBlob) Close() error {
	*b.open--
	return nil
}

func (b memoryBlob) ReadAt(p []byte, offset int64) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	return b.Reader.ReadAt(p, offset)
}

func (m *memoryBlobs) List(context.Context) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		for i, content := range m.contents {
			if !yield(blob.Info{ID: blob.ID{byte(i)}, Size: int64(len(content))}, nil) {
				return
			}
		}
	}
}

func (m *memoryBlobs) Open(_ context.Context, id blob.ID) (blob.Blob, error) {
	if m.openErr != nil {
		return nil, m.openErr
	}
	m.open++
	return memoryBlob{strings.NewReader(m.contents[id[0]]), m.readErr, &m.open}, nil
}

func (m *memoryBlobs) Delete(context.Context, blob.ID) error {
	m.deleted++
	return m.deleteErr
}

// A memoryEntry has the entry with the Clock.
type memoryEntry struct {
	mailstore.Entries
	list   []mailstore.Entry
	err    error
	writes int
}

func (m *memoryEntry) EntriesOf(context.Context, string, mailbox.AccountID) ([]mailstore.Entry, error) {
	return m.list, nil
}

func (m *memoryEntry) ChangeEntry(_ context.Context, _ string, _ mailbox.AccountID, _ string, change mailstore.EntryChange) error {
	if m.err != nil {
		return m.err
	}
	value, _, err := change(nil)
	m.list = []mailstore.Entry{{Value: value}}
	m.writes++
	return err
}

// Databases in relation to the owner of a site's blobs.
var (
	owner     = History{"a", 1, 5, "x"}
	restarted = History{"a", 1, 5, "y"}
	restored  = History{"a", 2, 1, "x"}
	foreign   = History{"b", 1, 5, "x"}
)

// A site is a Cleaner in fake time, for blobs whose record owner has just renewed.
type site struct {
	*testing.T
	*Cleaner
	records *memoryRecord
	blobs   *memoryBlobs
	log     strings.Builder
}

// onSites runs each function with a site of its own.
func onSites(t *testing.T, tests map[string]func(s *site)) {
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &site{T: t, blobs: new(memoryBlobs)}
				s.records = &memoryRecord{record: &Record{History: owner, Renewed: time.Now()}}
				s.Cleaner = New(s.blobs, s.records, zerolog.New(&s.log))
				test(s)
			})
		})
	}
}

// claim reports whether a database may delete blobs.
func (s *site) claim(h History) bool {
	s.Helper()
	r, err := s.Claim(s.Context(), h)
	s.want("error of Claim", err, nil)
	return r != nil
}

func (s *site) want(subject string, got, want any) {
	s.Helper()
	if got != want {
		s.Errorf("%s: got %v, want %v", subject, got, want)
	}
}

func (s *site) wantLogged(text string, times int) {
	s.Helper()
	s.want("lines with "+text, strings.Count(s.log.String(), text), times)
}

// wantProblems checks that there is one Problem for each text.
func (s *site) wantProblems(texts ...string) {
	s.Helper()
	has := func(p Problem, text string) bool { return strings.Contains(p.Text, text) }
	if got := s.Problems(); !slices.EqualFunc(got, texts, has) {
		s.Errorf("got the problems %+v, want %q", got, texts)
	}
}

// pass lets fake time pass.
func (*site) pass(d time.Duration) { time.Sleep(d) }
