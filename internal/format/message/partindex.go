package message

import (
	"bytes"
	"io"
	"slices"
	"sort"
)

// A PartIndex describes the decoded body of a part, and lets a reader begin anywhere in it. It is
// immutable, and has about 64 bytes for each of its at most 2,048 checkpoints.
type PartIndex struct {
	Size, Lines int64 // octets and line ends
	HasNUL      bool

	checkpoints []checkpoint // ascending; the first one is the beginning
}

// A checkpoint is the state of the decoder at one place in a body.
type checkpoint struct {
	stored, decoded int64 // offsets
	decoder         transferDecoder
}

// The distance between two checkpoints is at least minCheckpointStep stored octets.
const (
	minCheckpointStep = 32 << 10
	maxCheckpoints    = 2048
)

// Index decodes the part's body once. The error is [ErrUnknownEncoding], or one of the reader mail.
func (p *Part) Index(mail io.ReaderAt) (*PartIndex, error) {
	decoder := transferDecoder{transfer: p.transfer()}
	if decoder.transfer == unknownTransfer {
		return nil, ErrUnknownEncoding
	}
	body := p.Open(mail)
	step := max(minCheckpointStep, body.Size()/(maxCheckpoints-1))
	x := &PartIndex{checkpoints: []checkpoint{{decoder: decoder}}}
	in := make([]byte, min(minCheckpointStep, body.Size()+1))
	var out []byte
	for stored := int64(0); ; {
		n, err := body.Read(in)
		if err != nil && err != io.EOF {
			return nil, err
		}
		stored += int64(n)
		if decoder.transfer == identity {
			out = in[:n]
		} else {
			out = decoder.decode(out[:0], in[:n])
		}
		if err == io.EOF {
			x.count(decoder.finish(out))
			return x, nil
		}
		x.count(out)
		if stored-x.checkpoints[len(x.checkpoints)-1].stored >= step {
			x.checkpoints = append(x.checkpoints, checkpoint{stored, x.Size, decoder.clone()})
		}
	}
}

func (x *PartIndex) count(decoded []byte) {
	x.Size += int64(len(decoded))
	x.Lines += int64(bytes.Count(decoded, []byte("\n")))
	x.HasNUL = x.HasNUL || bytes.IndexByte(decoded, 0) >= 0
}

func (d transferDecoder) clone() transferDecoder {
	d.blanks = slices.Clone(d.blanks)
	return d
}

// DecodedFrom is Decoded from an offset between 0 and x.Size. x is the result of Index for this part.
func (p *Part) DecodedFrom(mail io.ReaderAt, x *PartIndex, offset int64) (io.Reader, error) {
	body := p.Open(mail)
	if p.transfer() == identity {
		return io.NewSectionReader(body, offset, body.Size()-offset), nil
	}
	after := sort.Search(len(x.checkpoints), func(i int) bool { return x.checkpoints[i].decoded > offset })
	at := x.checkpoints[after-1]
	r := &transferReader{r: io.NewSectionReader(body, at.stored, body.Size()-at.stored), decoder: at.decoder.clone()}
	_, err := io.CopyN(io.Discard, r, offset-at.decoded)
	return r, err
}
