package incoming

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// headerOf returns the header that a page gets for a stored message.
func headerOf(ctx context.Context, rc *Receiver, b *Stored, size int64) string {
	var p mailstore.Page
	p.Add()
	headers := rc.codec.NewHeaderReader(mailstore.FieldHeader)
	headers.Add(&p, b, size)
	headers.Finish(ctx, rc.blobs, &p)
	return string(p.Rows[0].Header)
}

// TestHeaders: in each way of storing, a header is right or absent, and that of an ordinary message needs
// no other bytes.
func TestHeaders(t *testing.T) {
	fast, err := NewFastCodec(true)
	if err != nil {
		t.Fatal(err)
	}
	defer fast.Close()
	const own = "Delivered-To: ada\r\n"
	body := strings.Repeat("The same line again.\r\n", 9000)
	ordinary := "X-Noise: " + attachment(2000)[len(mail):] + "\r\nSubject: s\r\n\r\n"
	for name, way := range map[string]struct {
		inline int
		codec  *Codec
	}{
		"plain":      {MaxInline, codec(t, false)},
		"S2":         {MaxInline, fast},
		"zstd":       {MaxInline, codec(t, true)},
		"plain blob": {10, codec(t, false)},
		"frames":     {10, codec(t, true)},
	} {
		t.Run(name, func(t *testing.T) {
			meter := blob.NewMeter(receiver(t, 1).blobs)
			rc := NewReceiver(way.inline, message.Limits{}, meter, way.codec)
			rc.UseFrames = func(context.Context) bool { return true }
			for _, c := range []struct{ header, body string }{
				{"\r\n", body},
				{"Subject: LF\n\n", body},
				{"\n", body},
				{"Subject: LF\n\n", "text\r\n\r\n" + body},
				{"Subject: no body\r\n", ""},
				{strings.Repeat("X: long\r\n", maxHeader/9+1) + "\r\n", body},
			} {
				d := mustCopy(t, rc, own, c.header+c.body, nil)
				wantText(t, d, own+c.header+c.body)
				if got := headerOf(t.Context(), rc, stored(d), d.Bytes); got != "" && got != own+c.header {
					t.Errorf("got %.80q for the header %.80q", got, c.header)
				}
			}

			for _, header := range []string{ordinary, strings.ReplaceAll(ordinary, "\r", "")} {
				d := mustCopy(t, rc, own, header+body, nil)
				wantText(t, d, own+header+body)
				b := stored(d)
				if b.Blob.IsZero() {
					b.Data = b.Data[:len(b.Data)-10] // so the body cannot be unpacked
				}
				before := meter.Stats().ReadBytes
				if got := headerOf(t.Context(), rc, b, d.Bytes); got != own+header {
					t.Errorf("got the header %.80q", got)
				}
				if read := meter.Stats().ReadBytes - before; read > uint64(len(header))+100 {
					t.Errorf("%d bytes were read for a header of %d", read, len(header))
				}
			}
		})
	}
}

// TestHeaderPackedWithBody has messages that are packed in one piece, as in older stores.
func TestHeaderPackedWithBody(t *testing.T) {
	rc := receiver(t, MaxInline)
	text := []byte(mail + strings.Repeat("The same line again.\r\n", 9000))
	d := mustCopy(t, rc, "", string(text), nil)
	//lint:ignore SA1019 stores have bodies in this format
	for e, data := range map[Encoding][]byte{S2: s2.Encode(nil, text), Zstd: rc.codec.enc.EncodeAll(text, nil)} {
		b := &Stored{Structure: d.Structure, Encoding: e, Data: data}
		if got := headerOf(t.Context(), rc, b, d.Bytes); got+"text\r\n" != mail {
			t.Errorf("encoding %d: got %q", e, got)
		}
	}
}

// TestIncompleteHeaders: a caller that has given the whole data is never asked for it again.
func TestIncompleteHeaders(t *testing.T) {
	rc := receiver(t, MaxInline)
	d := mustCopy(t, rc, "", mail, nil)
	for _, c := range []struct{ cutAt, size, want int }{{3, 3, 1}, {3, 2, 0}, {0, 3, 0}, {0, 0, 0}} {
		var p mailstore.Page
		p.Add()
		headers := rc.codec.NewHeaderReader(mailstore.FieldHeader)
		headers.CutAt = c.cutAt
		headers.Add(&p, &Stored{Structure: d.Structure, Data: []byte(mail[:c.size])}, d.Bytes)
		if len(headers.Incomplete) != c.want {
			t.Errorf("%+v: got the rows %v", c, headers.Incomplete)
		}
	}
}

// TestHeaderInFrameWithBody has a blob whose frames are all of one size, as in older stores.
func TestHeaderInFrameWithBody(t *testing.T) {
	rc, meter := framing(t)
	text := attachment(10 * frameSize)
	d := mustCopy(t, rc, "", text, nil)
	frames, err := newFramer(strings.NewReader(text), rc.codec)
	if err != nil {
		t.Fatal(err)
	}
	frames.started = true
	packed, err := io.ReadAll(frames)
	if err != nil {
		t.Fatal(err)
	}
	// read returns the header of a blob with this content, for which the database has this size.
	read := func(content []byte, size int) string {
		ref, err := rc.put(t.Context(), bytes.NewReader(content))
		if err != nil {
			t.Fatal(err)
		}
		data := binary.BigEndian.AppendUint64(nil, uint64(size))
		return headerOf(t.Context(), rc, &Stored{Structure: d.Structure, Encoding: Frames, Blob: ref.id, Data: data}, d.Bytes)
	}

	before := meter.Stats()
	if got := read(packed, len(packed)); got+"text\r\n" != mail {
		t.Errorf("got %q", got)
	}
	after := meter.Stats()
	if n, size := after.Opens-before.Opens, after.ReadBytes-before.ReadBytes; n > 3 || size > frameSize+tableSize {
		t.Errorf("%d requests have read %d bytes", n, size)
	}

	for _, at := range []int{0, 20, 500, frameSize / 2, len(packed) - 1} {
		damaged := bytes.Clone(packed)
		damaged[at] ^= 1
		if got := read(damaged, len(packed)); got != "" {
			t.Errorf("with damage at byte %d: %q", at, got)
		}
	}
	for _, size := range []int{-1, 0, 1, len(packed) - 1, len(packed) + 1, 2 * len(packed)} {
		if got := read(packed, size); got != "" {
			t.Errorf("with %d for a size of %d: %q", size, len(packed), got)
		}
	}
}

// changedByte is a blob store that changes one byte, or fails.
type changedByte struct {
	blob.Store
	at  int
	err error
}

func (s changedByte) ReadRange(ctx context.Context, id blob.ID, p []byte, offset int64) (int, error) {
	n, _ := s.Store.ReadRange(ctx, id, p, offset)
	if at := s.at - int(offset); 0 <= at && at < n {
		p[at] ^= 1
	}
	return n, s.err
}

// TestDamagedHeaderFrame: the checksum in the table is not read, so the frame's own must find the damage.
func TestDamagedHeaderFrame(t *testing.T) {
	rc, meter := framing(t)
	d := mustCopy(t, rc, "", attachment(1000), nil)
	want := strings.TrimSuffix(mail, "text\r\n")
	for at := range len(want) + frameOverhead {
		rc.blobs = changedByte{Store: meter, at: at}
		if got := headerOf(t.Context(), rc, stored(d), d.Bytes); got != "" && got != want {
			t.Errorf("with damage at byte %d: %q", at, got)
		}
	}
	rc.blobs = changedByte{Store: meter, at: len(want) + frameOverhead - 1, err: &mailbox.Error{Kind: mailbox.Unavailable}}
	if got := headerOf(t.Context(), rc, stored(d), d.Bytes); got != "" {
		t.Errorf("during an outage: %q", got)
	}
}

// TestHeaderOutlastsData: a database reuses the memory of a row for the next one.
func TestHeaderOutlastsData(t *testing.T) {
	rc := receiver(t, MaxInline)
	d := mustCopy(t, rc, "", mail, nil)
	data := []byte(mail)
	var p mailstore.Page
	p.Add()
	rc.codec.NewHeaderReader(mailstore.FieldHeader).Add(&p, &Stored{Structure: d.Structure, Data: data}, d.Bytes)
	clear(data)
	if got := string(p.Rows[0].Header); got+"text\r\n" != mail {
		t.Errorf("got %q", got)
	}
}

// TestDamagedFrameWithoutChecksum: in older stores, only the table has the checksum of the first frame.
func TestDamagedFrameWithoutChecksum(t *testing.T) {
	rc, meter := framing(t)
	d := mustCopy(t, rc, "", mail, nil)
	frames, err := newFramer(strings.NewReader(mail), rc.codec)
	if err != nil {
		t.Fatal(err)
	}
	frames.started = true
	packed, err := io.ReadAll(frames)
	if err != nil {
		t.Fatal(err)
	}
	ref, err := rc.put(t.Context(), bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	size := binary.BigEndian.AppendUint64(nil, uint64(len(packed)))
	old := &Stored{Structure: d.Structure, Encoding: Frames, Blob: ref.id, Data: size}
	want := strings.TrimSuffix(mail, "text\r\n")
	if got := headerOf(t.Context(), rc, old, d.Bytes); got != want {
		t.Fatalf("without damage: %q", got)
	}
	for at := range len(want) {
		rc.blobs = changedByte{Store: meter, at: at}
		if got := headerOf(t.Context(), rc, old, d.Bytes); got != "" && got != want {
			t.Errorf("with damage at byte %d: %q", at, got)
		}
	}
}
