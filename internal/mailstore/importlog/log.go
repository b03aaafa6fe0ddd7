// Package importlog keeps the record of an import in the store that receives the mail
// (docs/internals/design/migrations.md#import-records). So backups and restores treat the mail and
// its record alike.
//
// A Log is a sequence of JSON lines. The store has it as numbered parts. Each write adds one or more
// parts, and counts only if its last part exists.
package importlog

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A Store has the logs of one account.
type Store interface {
	// ImportParts returns the parts of a log in ascending order. The error is of kind Cannot if the
	// store cannot keep logs.
	ImportParts(ctx context.Context, log string) ([]Part, error)
	// AddImportPart adds a part durably. The error is of kind AlreadyExists if its number is in use.
	AddImportPart(ctx context.Context, log string, part Part) error
	// DeleteImportPart deletes a part, if it exists.
	DeleteImportPart(ctx context.Context, log string, number int64) error
}

// A Part is a piece of one write.
type Part struct {
	Number   int64  `json:"number"`
	First    bool   `json:"first,omitempty"`
	Last     bool   `json:"last,omitempty"`
	Replaces bool   `json:"replaces,omitempty"` // the write replaces all earlier lines
	Data     []byte `json:"data,omitempty"`
}

const (
	// partSize keeps a part below the limit for requests to the control socket.
	partSize = 512 << 10
	// saveTimeout limits the last write of an import, which also follows an interruption.
	saveTimeout = 10 * time.Second
)

// ErrBusy means that another process has written to the log since it was opened.
var ErrBusy = errors.New("another import of this source is running, perhaps on another node")

// A Log is an open log. Its lines may lag behind the mail, but must never be ahead of it: a backup
// can begin between any two writes.
type Log struct {
	store   Store
	name    string
	numbers []int64 // of the stored and queued parts
	next    int64
	exists  bool
	stored  []byte // the lines at the time of Open
	unsaved bytes.Buffer
	// queue has the parts that are not known to be stored. A part keeps its number after an error,
	// because it may have been stored nevertheless. If its lines were stored twice, the result of
	// one batch would follow the intent of the next, which would then count as imported.
	queue   []Part
	inDoubt bool // an attempt to store the first part of queue has failed
}

// Name returns the name of the log for a source. It does not depend on the account, whose ID changes
// when a user is restored from a backup.
func Name(kind, source string) string {
	sum := sha256.Sum256([]byte(source))
	return kind + "-" + hex.EncodeToString(sum[:16])
}

// Open reads a log. The result is nil if store is no Store, or cannot keep logs.
func Open(ctx context.Context, store any, name string) (*Log, error) {
	keeper, ok := store.(Store)
	if !ok {
		return nil, nil
	}
	parts, err := keeper.ImportParts(ctx, name)
	if mailbox.KindOf(err) == mailbox.Cannot {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the record of earlier imports: %w", err)
	}
	l := &Log{store: keeper, name: name}
	l.stored, l.exists = join(parts)
	for _, p := range parts {
		l.numbers = append(l.numbers, p.Number)
		l.next = p.Number + 1
	}
	return l, nil
}

// join returns the lines of the complete writes, and reports whether there is such a write.
func join(parts []Part) (lines []byte, exists bool) {
	var write []byte
	for _, p := range parts {
		if p.First {
			write = nil
		}
		write = append(write, p.Data...)
		if !p.Last {
			continue
		}
		if p.Replaces {
			lines = nil
		}
		lines = append(lines, write...)
		exists = true
	}
	return lines, exists
}

// Exists reports whether the store has the log, even an empty one.
func (l *Log) Exists() bool { return l.exists }

// Parts returns the number of stored parts.
func (l *Log) Parts() int { return len(l.numbers) }

// Replay passes each line that the log had at the time of Open to replay.
func Replay[Line any](l *Log, replay func(Line) error) error {
	for text := range bytes.Lines(l.stored) {
		var line Line
		err := json.Unmarshal(text, &line)
		if err == nil {
			err = replay(line)
		}
		if err != nil {
			return fmt.Errorf("the record of earlier imports is damaged: %w: use --again", err)
		}
	}
	return nil
}

// Write adds whole lines, which the next Save stores.
func (l *Log) Write(lines []byte) (int, error) { return l.unsaved.Write(lines) }

// Save stores the lines of Write, all or none. After an error, the next Save or Replace completes it.
func (l *Log) Save(ctx context.Context) error {
	if l.unsaved.Len() > 0 {
		l.enqueue(l.unsaved.Bytes(), Part{First: true})
	}
	return l.flush(ctx)
}

// Replace replaces all lines, also the unsaved ones, atomically.
func (l *Log) Replace(ctx context.Context, lines []byte) error {
	outdated := len(l.numbers)
	l.enqueue(lines, Part{First: true, Replaces: true})
	if err := l.flush(ctx); err != nil {
		return err
	}
	for range outdated {
		if err := l.store.DeleteImportPart(ctx, l.name, l.numbers[0]); err != nil {
			return fmt.Errorf("shorten the record of the import: %w", err)
		}
		l.numbers = slices.Delete(l.numbers, 0, 1)
	}
	return nil
}

// enqueue divides one write into parts, beginning with part.
func (l *Log) enqueue(lines []byte, part Part) {
	for !part.Last {
		size := min(len(lines), partSize)
		part.Number = l.next
		part.Data = bytes.Clone(lines[:size])
		lines = lines[size:]
		part.Last = len(lines) == 0
		l.queue = append(l.queue, part)
		l.numbers = append(l.numbers, l.next)
		l.next++
		part.First = false
	}
	l.unsaved.Reset()
}

// flush stores the queue.
func (l *Log) flush(ctx context.Context) error {
	for len(l.queue) > 0 {
		part := l.queue[0]
		err := l.store.AddImportPart(ctx, l.name, part)
		if mailbox.KindOf(err) == mailbox.AlreadyExists {
			err = l.checkOwn(ctx, part)
		}
		if errors.Is(err, ErrBusy) {
			return err
		}
		l.inDoubt = err != nil
		if err != nil {
			return fmt.Errorf("record the import: %w", err)
		}
		l.exists = l.exists || part.Last
		l.queue = slices.Delete(l.queue, 0, 1)
	}
	return nil
}

// checkOwn returns ErrBusy unless the stored part with the number of part is from an earlier attempt
// of this Log.
func (l *Log) checkOwn(ctx context.Context, part Part) error {
	if !l.inDoubt {
		return ErrBusy
	}
	stored, err := l.store.ImportParts(ctx, l.name)
	if err != nil {
		return err
	}
	same := func(p Part) bool { return p.Number == part.Number && bytes.Equal(p.Data, part.Data) }
	if !slices.ContainsFunc(stored, same) {
		return ErrBusy
	}
	return nil
}

// Finishing returns the context for the last write of an import whose context may have ended.
func Finishing(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), saveTimeout)
}
