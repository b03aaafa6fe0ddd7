package postgres

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// failingBlobs lists all blobs, but fails to read some.
type failingBlobs struct {
	blob.Store
	probeFaults map[blob.ID]error
	openFaults  map[blob.ID]error
}

func (b failingBlobs) Probe(_ context.Context, id blob.ID) error { return b.probeFaults[id] }

func (b failingBlobs) Open(ctx context.Context, id blob.ID) (blob.Blob, error) {
	if err := b.openFaults[id]; err != nil {
		return nil, err
	}
	return b.Store.Open(ctx, id)
}

// TestUnreadableBlobs: a check lists the message of an object that the bucket does not send, and goes on to
// a later one that is lost. A passing error or an outage is no finding.
func TestUnreadableBlobs(t *testing.T) {
	bucket := failingBlobs{Store: blobs(t), probeFaults: map[blob.ID]error{}, openFaults: map[blob.ID]error{}}
	s := open(t, Options{Blobs: bucket, NoMaintenance: true})
	_, inbox := addAccount(t, s, "ada")
	for n := range 3 {
		add(t, s, inbox, mail(n, 300_000))
	}
	if found := check(t, s, false); len(found) > 0 {
		t.Errorf("with a healthy bucket: %+v", found)
	}
	const blobOf = `SELECT blob FROM bodies JOIN messages USING (account, body) WHERE uid = `
	first := blob.ID(one[[]byte](t, s.o.URL, blobOf+"1"))
	last := blob.ID(one[[]byte](t, s.o.URL, blobOf+"3"))
	if err := bucket.Delete(t.Context(), last); err != nil {
		t.Fatal(err)
	}

	archived := unavailable("open blob", blob.ErrRefused)
	timeout := unavailable("open blob", os.ErrDeadlineExceeded)
	for name, tt := range map[string]struct {
		probe, open error
		wantLost    []bool // for each finding
	}{
		"an archived object": {archived, archived, []bool{false, true}},
		"a lasting error":    {timeout, timeout, []bool{false, true}},
		"a passing error":    {timeout, nil, []bool{true}},
	} {
		bucket.probeFaults[first] = tt.probe
		bucket.openFaults[first] = tt.open
		for _, deep := range []bool{false, true} {
			var lost []bool
			for _, f := range check(t, s, deep) {
				lost = append(lost, f.Lost)
				if !f.Lost && !strings.Contains(f.What, "UID 1: its blob "+first.String()) {
					t.Errorf("%s, deep: %t: %+v", name, deep, f)
				}
			}
			if !slices.Equal(lost, tt.wantLost) {
				t.Errorf("%s, deep: %t: the findings say lost: %v, want %v", name, deep, lost, tt.wantLost)
			}
		}
	}

	for _, id := range []blob.ID{first, blob.ID(s.system)} {
		bucket.probeFaults[id] = timeout
		bucket.openFaults[id] = timeout
	}
	for _, deep := range []bool{false, true} {
		err := s.Check(t.Context(), mailstore.CheckOptions{Deep: deep}, func(f mailstore.Finding) {
			t.Errorf("during an outage, deep: %t: %+v", deep, f)
		})
		if mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("during an outage, deep: %t: %v", deep, err)
		}
	}
}
