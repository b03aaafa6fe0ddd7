package sqlite

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"os"

	"github.com/starling-mail/starling/internal/mailstore/cleanup"
)

// markSuffix is the suffix of the database's path for the file with the logMark. A clean stop deletes
// this file, like the log.
const markSuffix = "-mark"

// unknownBase is the logMark.base while the log has changes from before the store was opened.
const unknownBase = -1

// A logMark describes the last commit outside the log, so that the next start notices if the log is
// gone, or is next to another database. It is written after the commit and never synced. So a power
// loss can leave an earlier mark, but never one that is ahead of the log.
type logMark struct {
	system   [16]byte
	line     uint64
	position int64               // see historyOf
	base     int64               // position that the database file had when this log began
	logSize  int64               // bytes of the log that are in use, at least
	header   [logHeaderSize]byte // of the log; its salt is new whenever the log begins again
}

// markSize is the size of an encoded logMark with its checksum.
const markSize = 16 + 4*8 + logHeaderSize + 4

func (m *logMark) appendTo(b []byte) []byte {
	b = append(b, m.system[:]...)
	b = binary.BigEndian.AppendUint64(b, m.line)
	b = binary.BigEndian.AppendUint64(b, uint64(m.position))
	b = binary.BigEndian.AppendUint64(b, uint64(m.base))
	b = binary.BigEndian.AppendUint64(b, uint64(m.logSize))
	b = append(b, m.header[:]...)
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// readMark returns the mark of a database, or nil if it is missing or damaged.
func readMark(database string) *logMark {
	b, err := os.ReadFile(database + markSuffix)
	if err != nil || len(b) != markSize {
		return nil
	}
	if crc32.ChecksumIEEE(b[:markSize-4]) != binary.BigEndian.Uint32(b[markSize-4:]) {
		return nil
	}
	return &logMark{
		system:   [16]byte(b),
		line:     binary.BigEndian.Uint64(b[16:]),
		position: int64(binary.BigEndian.Uint64(b[24:])),
		base:     int64(binary.BigEndian.Uint64(b[32:])),
		logSize:  int64(binary.BigEndian.Uint64(b[40:])),
		header:   [logHeaderSize]byte(b[48:]),
	}
}

// describes reports whether m is the mark of the log with this header. m may be nil.
func (m *logMark) describes(header [logHeaderSize]byte) bool {
	return m != nil && m.header == header && logHeader(header[:]).intact()
}

// sameLine reports whether h is a state of the marked database. m may be nil.
func (m *logMark) sameLine(h cleanup.History) bool {
	return m != nil && h.Store == hex.EncodeToString(m.system[:]) && h.Line == m.line
}

// provesOlderCopy reports whether h is from before the marked log began.
func (m *logMark) provesOlderCopy(h cleanup.History) bool {
	return m.sameLine(h) && h.Position < m.base
}

// provesLoss reports whether h lacks commits that only the marked log had.
func (m *logMark) provesLoss(h cleanup.History) bool {
	return m.sameLine(h) && m.base <= h.Position && h.Position < m.position
}

// A marker keeps the logMark current. It is owned by the writer's goroutine.
type marker struct {
	logMark
	file, log *os.File
	buffer    [markSize]byte
}

// startMarker replaces the mark of the previous run. It must be the last step of opening the store.
// A store without a mark still works, so that a full disk can be emptied.
func (s *Store) startMarker(ctx context.Context) {
	m, err := s.newMarker(ctx)
	if err != nil {
		s.o.Log.Warn().Err(err).Msg("the last commit cannot be marked: a lost write-ahead log would not be noticed")
		return
	}
	s.writer.marker = m // the writer is idle
}

func (s *Store) newMarker(ctx context.Context) (*marker, error) {
	h, err := s.readOne(ctx, "read history", historyOf)
	if err != nil {
		return nil, err
	}
	m := &marker{system: s.system, line: h.Line, position: h.Position, base: h.Position}
	// After this, the database file has the store's Line, also if the store is new or has jumped.
	if err := s.wal.moveAll(); err != nil {
		s.wal.report(err)
		m.base = unknownBase
	}
	if m.log, err = os.Open(s.path + "-wal"); err != nil {
		return nil, err
	}
	if m.file, err = os.OpenFile(s.path+markSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return nil, errors.Join(err, m.log.Close())
	}
	m.header = headerOf(s.path + "-wal")
	if err := m.write(); err != nil {
		return nil, errors.Join(err, m.close())
	}
	return m, nil
}

// committed must be called after each commit, before it is acknowledged. m may be nil.
func (m *marker) committed(position, logSize int64) {
	if m == nil || position == m.position {
		return
	}
	previous := m.header
	if _, err := m.log.ReadAt(m.header[:], 0); err != nil {
		clear(m.header[:])
	} else if m.header != previous && previous != [logHeaderSize]byte{} {
		m.base = m.position // SQLite begins a log again only when the database file has all of it
	}
	m.position = position
	m.logSize = logSize
	_ = m.write() // the commit is durable, and an earlier mark does no harm
}

func (m *marker) write() error {
	_, err := m.file.WriteAt(m.appendTo(m.buffer[:0]), 0)
	return err
}

func (m *marker) close() error { return errors.Join(m.file.Close(), m.log.Close()) }

// stopMarker must be called after the last connection is closed. inPlace means that the store's files
// were not replaced.
func (s *Store) stopMarker(inPlace bool) error {
	m := s.writer.marker
	if m == nil {
		return nil
	}
	err := m.close()
	if inPlace && !exists(s.path+"-wal") {
		err = errors.Join(err, os.RemoveAll(s.path+markSuffix))
	}
	return err
}

// headerOf returns the header of a log, or zeros if it has none.
func headerOf(log string) (header [logHeaderSize]byte) {
	file, err := os.Open(log)
	if err != nil {
		return header
	}
	defer file.Close()
	if _, err := file.ReadAt(header[:], 0); err != nil {
		clear(header[:])
	}
	return header
}
