package transfer

import (
	"bufio"
	"io"
	"sync"
)

// New buffers for each message would cost more than its hash.

const bufferSize = 32 << 10

var (
	readerPool = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, bufferSize) }}
	bufferPool = sync.Pool{New: func() any { return new([bufferSize]byte) }}
)

// buffers are the buffered readers for one message.
type buffers []*bufio.Reader

// add returns a buffered reader for r, which is valid until release.
func (b *buffers) add(r io.Reader) *bufio.Reader {
	if buffered, ok := r.(*bufio.Reader); ok {
		return buffered
	}
	buffered := readerPool.Get().(*bufio.Reader)
	buffered.Reset(r)
	*b = append(*b, buffered)
	return buffered
}

func (b *buffers) release() {
	for _, buffered := range *b {
		buffered.Reset(nil)
		readerPool.Put(buffered)
	}
	*b = nil
}

// A bufferedMessage reads a message from a file.
type bufferedMessage struct {
	io.Reader
	file io.Closer
	buffers
}

func (m *bufferedMessage) Close() error {
	m.release()
	return m.file.Close()
}
