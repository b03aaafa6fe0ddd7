package s3

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"sync"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/mailstore/spool"
)

// A part has the body of one upload request.
type part struct {
	spool.Spool
	limit int64  // Options.PartSize
	sum   string // SHA-256, in hexadecimal digits
}

// fill replaces the body by the next bytes of src. An error of src is returned unchanged.
func (p *part) fill(src io.Reader) error {
	if err := p.Truncate(0); err != nil {
		return err
	}
	hash := sha256.New()
	_, err := io.Copy(io.MultiWriter(p, hash), io.LimitReader(src, p.limit))
	p.sum = hex.EncodeToString(hash.Sum(nil))
	return err
}

// MaxInMemory is the number of simultaneous uploads whose parts are in memory. Further ones use a file,
// because they must not wait for clients that have stalled.
const MaxInMemory = 8

// partBuffers gives each upload its part.
type partBuffers struct {
	size     int64
	dir      string
	inMemory atomic.Int32
	idle     sync.Pool // of *part, in memory
}

// get returns a part, which the caller must release.
func (b *partBuffers) get() *part {
	if b.inMemory.Add(1) > MaxInMemory {
		b.inMemory.Add(-1)
		return &part{Dir: b.dir, limit: b.size}
	}
	if p, ok := b.idle.Get().(*part); ok {
		return p
	}
	return &part{Memory: b.size, limit: b.size}
}

func (b *partBuffers) release(p *part) {
	if p.Memory == 0 {
		_ = p.Close() // the file has no name, and nobody needs its bytes
		return
	}
	b.idle.Put(p)
	b.inMemory.Add(-1)
}
