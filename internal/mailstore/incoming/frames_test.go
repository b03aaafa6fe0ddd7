package incoming

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// framing returns a Receiver that uses frames, and whose blob store counts.
func framing(t testing.TB) (*Receiver, *blob.Meter) {
	rc := receiver(t, 100)
	meter := blob.NewMeter(rc.blobs)
	rc.blobs, rc.UseFrames = meter, func(context.Context) bool { return true }
	return rc, meter
}

// attachment returns a message of random base64.
func attachment(size int) string {
	noise := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(noise)
	return (mail + base64.StdEncoding.EncodeToString(noise))[:size]
}

func receiveCopy(ctx context.Context, rc *Receiver, own, rest string, previous mailstore.Draft) (*Draft, error) {
	return rc.Receive(ctx, mailstore.RecipientCopy{Reader: strings.NewReader(own + rest), Own: len(own), Previous: previous}, 1<<30)
}

func mustCopy(t *testing.T, rc *Receiver, own, rest string, previous mailstore.Draft) *Draft {
	t.Helper()
	d, err := receiveCopy(t.Context(), rc, own, rest, previous)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func stored(d *Draft) *Stored {
	return &Stored{EmailID: d.EmailID[:], Structure: d.Structure, Data: d.Data, Encoding: d.Encoding, Blob: d.Blob}
}

func opened(t *testing.T, d *Draft) blob.Blob {
	t.Helper()
	b, err := d.rc.codec.Open(t.Context(), d.rc.blobs, stored(d), d.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

func wantText(t *testing.T, d *Draft, want string) {
	t.Helper()
	if got, err := io.ReadAll(io.NewSectionReader(opened(t, d), 0, 1<<30)); err != nil || string(got) != want {
		t.Errorf("read %d bytes instead of %d: %v", len(got), len(want), err)
	}
}

func blobCount(t *testing.T, rc *Receiver) (n int) {
	for range rc.blobs.List(t.Context()) {
		n++
	}
	return n
}

// TestRanges compares ranges around all borders with the original.
func TestRanges(t *testing.T) {
	rc, _ := framing(t)
	for _, own := range []string{"", "Delivered-To: ada\r\n", "X: " + strings.Repeat("long", 50) + "\r\n"} {
		for _, size := range []int{0, 101, frameSize - 1, frameSize, frameSize + 1, 2 * frameSize} {
			text := own + attachment(size)
			if len(text) <= 100 {
				continue
			}
			b, model := opened(t, mustCopy(t, rc, own, text[len(own):], nil)), strings.NewReader(text)
			for _, border := range []int{1, len(own), len(own) + frameSize, len(text)} {
				for off := max(border-1, 0); off <= border+1; off++ {
					for _, length := range []int{1, 2, 300, 3 * frameSize} {
						got, want := make([]byte, length), make([]byte, length)
						n, err := b.ReadAt(got, int64(off))
						m, wantErr := model.ReadAt(want, int64(off))
						if n != m || err != wantErr || !bytes.Equal(got, want) {
							t.Fatalf("%d of %d+%d bytes at %d: got %d, %v; want %d, %v", length, len(own), size, off, n, err, m, wantErr)
						}
					}
				}
			}
		}
	}
}

// TestFrames: base64 takes about three quarters of its size, and a range needs only its frame.
func TestFrames(t *testing.T) {
	rc, meter := framing(t)
	const size = 20 * frameSize
	b := opened(t, mustCopy(t, rc, "", attachment(size), nil))
	if _, err := b.ReadAt(make([]byte, 100), size/2); err != nil {
		t.Fatal(err)
	}
	if s := meter.Stats(); s.WrittenBytes > size*77/100 || s.ReadBytes > frameSize {
		t.Errorf("%d bytes written, %d read", s.WrittenBytes, s.ReadBytes)
	}
	rc.codec = codec(t, false)
	if d := mustCopy(t, rc, "To: ada\r\n", attachment(size), nil); d.Encoding != Plain || d.Data != nil {
		t.Errorf("without compression: encoding %d", d.Encoding)
	}
}

// TestInterrupted: a sender that stops in the middle of a frame, or at its end, leaves nothing.
func TestInterrupted(t *testing.T) {
	rc, _ := framing(t)
	for _, size := range []int{500, frameSize, frameSize + 500} {
		_, err := rc.Receive(t.Context(), io.MultiReader(strings.NewReader(attachment(size)), iotest.ErrReader(io.ErrUnexpectedEOF)), 1<<30)
		if err != io.ErrUnexpectedEOF || blobCount(t, rc) > 0 {
			t.Errorf("after %d bytes: %v, %d blobs", size, err, blobCount(t, rc))
		}
	}
}

// TestRecipients: all copies have one blob, which is deleted only if no copy was stored.
func TestRecipients(t *testing.T) {
	rest := attachment(3 * frameSize)
	for appended, want := range map[string]int{"nobody": 0, "ada": 1, "barbara": 1, "cy": 1} {
		rc, meter := framing(t)
		var previous mailstore.Draft
		for _, name := range []string{"ada", "barbara", "cy"} {
			own := "Delivered-To: " + name + "\r\n"
			d := mustCopy(t, rc, own, rest, previous)
			if previous != nil {
				previous.Discard()
			}
			previous = d
			if fault, err := rc.codec.Verify(t.Context(), rc.blobs, stored(d), true); fault != "" || err != nil || !rc.Pending(d.Blob) {
				t.Fatalf("%s: %q, %v", name, fault, err)
			}
			wantText(t, d, own+rest)
			list, err := rc.Begin("append", []mailstore.Incoming{{Draft: d}})
			if err != nil {
				t.Fatal(err)
			}
			End(list, name == appended)
		}
		previous.Discard()
		if n := blobCount(t, rc); n != want || meter.Stats().Puts != 1 || len(rc.pending) > 0 {
			t.Errorf("stored for %s: %d blobs, %d written, %d pending", appended, n, meter.Stats().Puts, len(rc.pending))
		}
	}
}

// TestNotShared: a draft never gets a blob with other bytes, or one that may be gone.
func TestNotShared(t *testing.T) {
	rc, _ := framing(t)
	other, _ := framing(t)
	rest := attachment(1000)
	first := mustCopy(t, rc, "To: a\r\n", rest, nil)
	if _, err := receiveCopy(t.Context(), rc, "To: b\r\n", rest[:999]+"!", first); err == nil {
		t.Error("another mail got the blob")
	}
	wantText(t, mustCopy(t, other, "To: b\r\n", rest, first), "To: b\r\n"+rest)
	first.Discard()
	if n := blobCount(t, rc); n != 0 {
		t.Errorf("%d blobs are left", n)
	}
	for _, previous := range []*Draft{first, mustCopy(t, rc, "", mail[:50], nil)} {
		wantText(t, mustCopy(t, rc, "To: b\r\n", rest, previous), "To: b\r\n"+rest)
	}
}

// TestAdopt: a Receiver with frames copies the common blob once, and one without gets whole messages.
func TestAdopt(t *testing.T) {
	rc, _ := framing(t)
	with, _ := framing(t)
	without, rest := receiver(t, 100), attachment(2*frameSize)
	var previous mailstore.Draft
	for _, own := range []string{"To: ada\r\n", "To: barbara\r\n"} {
		d := mustCopy(t, rc, own, rest, previous)
		if previous != nil {
			previous.Discard()
		}
		previous = d
		for to, encoding := range map[*Receiver]Encoding{with: Frames, without: Plain} {
			adopted, err := to.Adopt(t.Context(), d, rc.blobs)
			if err != nil || adopted.Encoding != encoding {
				t.Fatalf("%+v, %v", adopted, err)
			}
			wantText(t, adopted, own+rest)
			adopted.Discard()
		}
	}
	if n := with.blobs.(*blob.Meter).Stats().Puts; n != 1 {
		t.Errorf("copied %d times", n)
	}
	previous.Discard()
	if n := blobCount(t, rc) + blobCount(t, with) + blobCount(t, without); n > 0 {
		t.Errorf("%d blobs are left", n)
	}
}

// oneBlob is a blob store with the same bytes under each ID.
type oneBlob struct {
	blob.Store
	data []byte
}

func (s oneBlob) Open(context.Context, blob.ID) (blob.Blob, error) {
	return inline{bytes.NewReader(s.data)}, nil
}

// FuzzFrames damages a blob with frames. A reader gets the original or an error of kind Corrupt.
func FuzzFrames(f *testing.F) {
	for _, at := range []int{0, 5, 30_000, -45, -30, -25, -21, -9, -5, -1} {
		f.Add(at, byte(1))
		f.Add(at, byte(0x80))
	}
	text := attachment(frameSize + 1000)
	f.Fuzz(func(t *testing.T, at int, flip byte) {
		rc, _ := framing(t)
		d := mustCopy(t, rc, "", text, nil)
		file, err := rc.blobs.Open(t.Context(), d.Blob)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		data, _ := io.ReadAll(io.NewSectionReader(file, 0, file.Size()))
		data[(at%len(data)+len(data))%len(data)] ^= flip
		var got []byte
		b, err := rc.codec.Open(t.Context(), oneBlob{data: data}, stored(d), d.Bytes)
		if err == nil {
			got, err = io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
		}
		if err == nil && string(got) != text || err != nil && mailbox.KindOf(err) != mailbox.Corrupt {
			t.Errorf("%d bytes, %v", len(got), err)
		}
		if fault, _ := rc.codec.Verify(t.Context(), oneBlob{data: data}, stored(d), true); (fault == "") != (err == nil) {
			t.Errorf("fault %q, but reading returns %v", fault, err)
		}
	})
}

// TestOutage: an error of the blob store keeps its kind.
func TestOutage(t *testing.T) {
	down := &mailbox.Error{Kind: mailbox.Unavailable, Err: errors.New("no answer")}
	if _, err := codec(t, false).OpenFrames(nil, failing{inline{bytes.NewReader(make([]byte, 100))}, down}); mailbox.KindOf(damaged(err)) != mailbox.Unavailable {
		t.Error(err)
	}
}

type failing struct {
	blob.Blob
	err error
}

func (f failing) ReadAt([]byte, int64) (int, error) { return 0, f.err }

// TestHugeFrame: a damaged table does not make a reader allocate the size that it claims.
func TestHugeFrame(t *testing.T) {
	rc, _ := framing(t)
	d := mustCopy(t, rc, "", attachment(1000), nil)
	file, err := rc.blobs.Open(t.Context(), d.Blob)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	data, _ := io.ReadAll(io.NewSectionReader(file, 0, file.Size()))
	data[len(data)-9-12+3] = 7 // the highest byte of the last frame's size: 112 MiB
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	b, err := rc.codec.Open(t.Context(), oneBlob{data: data}, stored(d), d.Bytes)
	if err == nil {
		_, err = b.ReadAt(make([]byte, 10), 900)
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; mailbox.KindOf(err) != mailbox.Corrupt || n > 50<<20 {
		t.Errorf("%d bytes allocated: %v", n, err)
	}
}

// TestDamagedFrameReadAgain: a second read of a damaged frame fails too, and others stay readable.
func TestDamagedFrameReadAgain(t *testing.T) {
	rc, _ := framing(t)
	text := attachment(2 * frameSize)
	d := mustCopy(t, rc, "", text, nil)
	file, err := rc.blobs.Open(t.Context(), d.Blob)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	data, _ := io.ReadAll(io.NewSectionReader(file, 0, file.Size()))
	data[len(data)-9-12-1] ^= 1 // the checksum of the last frame but one
	b, err := rc.codec.Open(t.Context(), oneBlob{data: data}, stored(d), d.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 10)
	for range 2 {
		if _, err := b.ReadAt(got, frameSize); err != nil || string(got) != text[frameSize:][:10] {
			t.Errorf("the intact frame: %q, %v", got, err)
		}
		for range 2 {
			if n, err := b.ReadAt(got, frameSize/2); n > 0 || mailbox.KindOf(err) != mailbox.Corrupt {
				t.Errorf("the damaged frame: %q, %v", got[:n], err)
			}
		}
	}
}

// TestOwnBytesLost: a copy that lacks some of its own bytes is damaged, though its blob is intact.
func TestOwnBytesLost(t *testing.T) {
	rc, _ := framing(t)
	d := mustCopy(t, rc, "To: ada\r\n", attachment(1000), nil)
	short := stored(d)
	short.Data = short.Data[:len(short.Data)-1]
	if _, err := rc.codec.Open(t.Context(), rc.blobs, short, d.Bytes); mailbox.KindOf(err) != mailbox.Corrupt {
		t.Errorf("got %v, want kind Corrupt", err)
	}
}

// BenchmarkReadFrames reads a message of 5 MB with an attachment.
func BenchmarkReadFrames(b *testing.B) {
	rc, _ := framing(b)
	d, err := receiveCopy(b.Context(), rc, "", attachment(5<<20), nil)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		body, err := rc.codec.Open(b.Context(), rc.blobs, stored(d), d.Bytes)
		if err == nil {
			_, err = io.Copy(io.Discard, io.NewSectionReader(body, 0, d.Bytes))
		}
		if err != nil {
			b.Fatal(err)
		}
		body.Close()
	}
}
