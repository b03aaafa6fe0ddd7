package sqlite

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
)

// The format of SQLite's write-ahead log (https://www.sqlite.org/fileformat2.html#walformat).
const (
	logHeaderSize   = 32
	frameHeaderSize = 24
	logMagic        = 0x377f0682 // plus 1 if the checksums read big-endian words
)

// A logSum is the running checksum of a log.
type logSum [2]uint32

func storedSum(b []byte) logSum {
	return logSum{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
}

func (s logSum) add(order binary.ByteOrder, data []byte) logSum {
	for ; len(data) > 0; data = data[8:] {
		s[0] += order.Uint32(data) + s[1]
		s[1] += order.Uint32(data[4:]) + s[0]
	}
	return s
}

// A logHeader is the beginning of a log.
type logHeader []byte

func (h logHeader) salt() []byte { return h[16:24] }
func (h logHeader) sum() logSum  { return storedSum(h[24:]) }

func (h logHeader) order() binary.ByteOrder {
	switch binary.BigEndian.Uint32(h) {
	case logMagic:
		return binary.LittleEndian
	case logMagic + 1:
		return binary.BigEndian
	}
	return binary.NativeEndian // the header is damaged
}

func (h logHeader) intact() bool {
	return binary.BigEndian.Uint32(h)&^1 == logMagic && logSum{}.add(h.order(), h[:24]) == h.sum()
}

// A logFrame is a page in a log, with its header.
type logFrame []byte

func (f logFrame) page() uint32   { return binary.BigEndian.Uint32(f) }
func (f logFrame) isCommit() bool { return binary.BigEndian.Uint32(f[4:]) != 0 }
func (f logFrame) salt() []byte   { return f[8:16] }
func (f logFrame) sum() logSum    { return storedSum(f[16:]) }

// follows reports whether the frame has the right checksum after the checksum of its predecessor.
func (f logFrame) follows(order binary.ByteOrder, previous logSum) bool {
	return f.page() != 0 && previous.add(order, f[:8]).add(order, f[frameHeaderSize:]) == f.sum()
}

// A logDamage describes the commits that SQLite will ignore, because they follow a damaged part of
// the log.
type logDamage struct {
	commits int
	// acknowledged means that intact frames of a later transaction follow. Otherwise the only dropped
	// commit may have been torn by a power loss, before anybody learned of it.
	acknowledged bool
	intactSize   int64 // bytes up to the end of the last frame before any damage

	header     logHeader
	frame      logFrame // the first damaged one; nil if the header is damaged
	offset     int64    // of frame
	previous   logSum   // of its predecessor
	superseded bool     // a later commit has the page of frame again
}

// scanLog finds the damage of a log. Each frame has the checksum of the log up to its end. So a frame
// can be verified with the checksum that its predecessor has stored, even if an earlier one is damaged.
func scanLog(log io.Reader, pageSize int) (d logDamage, err error) {
	log = bufio.NewReaderSize(log, 1<<20)
	d.header = make(logHeader, logHeaderSize)
	if _, err := io.ReadFull(log, d.header); err != nil {
		return d, ignoreEOF(err)
	}
	frames := newFrameReader(log, d.header, pageSize)
	if d.header.intact() {
		d.findFirstDamage(frames)
	} else {
		frames.next()
	}
	d.countDroppedCommits(frames)
	return d, ignoreEOF(frames.err)
}

// findFirstDamage reads up to the first frame that is not intact.
func (d *logDamage) findFirstDamage(r *frameReader) {
	for r.next(); r.err == nil; r.next() {
		if !r.isIntact {
			d.frame = bytes.Clone(r.frame)
			d.offset = r.end - int64(len(r.frame))
			d.previous = r.previous
			return
		}
		d.intactSize = r.end
	}
}

// countDroppedCommits reads the rest of a damaged log, beginning with the reader's frame.
func (d *logDamage) countDroppedCommits(r *frameReader) {
	rewritten := false // an intact frame has the page of d.frame
	for ; r.err == nil; r.next() {
		if r.isIntact {
			d.acknowledged = d.acknowledged || d.commits > 0
			rewritten = rewritten || d.frame != nil && r.frame.page() == d.frame.page()
			d.superseded = d.superseded || rewritten && r.frame.isCommit()
		}
		if r.isCurrent() && r.frame.isCommit() {
			d.commits++
		}
	}
}

// A frameReader reads and verifies the frames of a log.
type frameReader struct {
	log   io.Reader
	order binary.ByteOrder
	salt  []byte // nil until an intact header or frame has shown it
	err   error  // if it is set, the following fields mean nothing

	frame    logFrame
	end      int64 // the offset after frame
	isIntact bool
	sum      logSum // that frame has stored, or at first the header
	previous logSum // of its predecessor
}

func newFrameReader(log io.Reader, header logHeader, pageSize int) *frameReader {
	r := &frameReader{
		log:   log,
		order: header.order(),
		frame: make(logFrame, frameHeaderSize+pageSize),
		end:   logHeaderSize,
		sum:   header.sum(),
	}
	if header.intact() {
		r.salt = header.salt()
	}
	return r
}

func (r *frameReader) next() {
	_, r.err = io.ReadFull(r.log, r.frame)
	if r.err != nil {
		return
	}
	r.end += int64(len(r.frame))
	r.previous = r.sum
	r.sum = r.frame.sum()
	verified := r.frame.follows(r.order, r.previous)
	if r.salt == nil && verified {
		r.salt = bytes.Clone(r.frame.salt())
	}
	r.isIntact = verified && r.isCurrent()
}

// isCurrent is false for a frame that is left from an earlier use of the file.
func (r *frameReader) isCurrent() bool { return bytes.Equal(r.frame.salt(), r.salt) }

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// patches returns replacements for the bytes at d.offset. If the log is intact with one of them,
// SQLite reads no wrong page. Some may be nil.
func (d *logDamage) patches() [][]byte {
	if d.frame == nil {
		return [][]byte{correctBit(d.header, func(b []byte) bool { return logHeader(b).intact() })}
	}
	intact := func(b []byte) bool {
		return bytes.Equal(logFrame(b).salt(), d.header.salt()) && logFrame(b).follows(d.header.order(), d.previous)
	}
	return [][]byte{d.withNewSum(), correctBit(d.frame, intact), d.withFittingPage()}
}

// withNewSum returns the frame with the checksum of its content, for the case that only the stored
// checksum is damaged. A later commit must confirm this.
func (d *logDamage) withNewSum() []byte {
	if d.commits < 2 {
		return nil
	}
	order := d.header.order()
	frame := bytes.Clone(d.frame)
	sum := d.previous.add(order, frame[:8]).add(order, frame[frameHeaderSize:])
	binary.BigEndian.PutUint32(frame[16:], sum[0])
	binary.BigEndian.PutUint32(frame[20:], sum[1])
	return frame
}

// withFittingPage returns a superseded frame whose last two words are chosen to fit its checksum.
// Nobody reads this version of the page.
func (d *logDamage) withFittingPage() []byte {
	if !d.superseded || !d.acknowledged {
		return nil
	}
	order := d.header.order()
	frame := bytes.Clone(d.frame)
	end := len(frame) - 8
	have := d.previous.add(order, frame[:8]).add(order, frame[frameHeaderSize:end])
	want := d.frame.sum()
	order.PutUint32(frame[end:], want[0]-have[0]-have[1])
	order.PutUint32(frame[end+4:], want[1]-have[1]-want[0])
	return frame
}

// correctBit returns a copy of data in which one bit is flipped, if exactly one such copy is intact.
func correctBit(data []byte, intact func([]byte) bool) (corrected []byte) {
	data = bytes.Clone(data)
	for bit := range 8 * len(data) {
		data[bit/8] ^= 1 << (bit % 8)
		if intact(data) {
			if corrected != nil {
				return nil
			}
			corrected = bytes.Clone(data)
		}
		data[bit/8] ^= 1 << (bit % 8)
	}
	return corrected
}
