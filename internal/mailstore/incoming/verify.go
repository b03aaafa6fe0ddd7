package incoming

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// A Stored is a body in a database, with the data that must match it.
type Stored struct {
	EmailID   []byte
	Structure []byte
	Data      []byte
	Encoding  Encoding
	Blob      blob.ID // zero: the bytes are in Data
}

// Verify returns the fault of a stored body, or "". If whole is false, it checks only the
// structure. The error is of kind NonExistent if the blob is missing. If the blob cannot be read to
// its end, there are a fault and an error.
func (c *Codec) Verify(ctx context.Context, blobs blob.Store, b *Stored, whole bool) (fault string, err error) {
	if whole {
		return c.VerifyWhole(ctx, blobs, b)
	}
	if _, err := message.Decode(b.Structure); err != nil {
		return unreadableStructure, nil
	}
	return "", nil
}

const unreadableStructure = "its structure cannot be read"

// VerifyWhole is Verify for the structure and all bytes.
func (c *Codec) VerifyWhole(ctx context.Context, blobs blob.Store, b *Stored) (fault string, err error) {
	m, err := message.Decode(b.Structure)
	if err != nil {
		return unreadableStructure, nil
	}
	hash := sha256.New()
	body, err := c.Open(ctx, blobs, b, m.Size)
	if err == nil {
		defer body.Close()
		_, err = io.Copy(hash, io.NewSectionReader(body, 0, m.Size))
		if err != nil && mailbox.KindOf(err) != mailbox.Corrupt {
			return fmt.Sprintf("its blob %s cannot be read: %v", b.Blob, err), err
		}
	}
	switch {
	case mailbox.KindOf(err) == mailbox.Corrupt:
		return "its bytes are not those that were stored: " + err.Error(), nil
	case err == nil && !bytes.HasPrefix(hash.Sum(nil), b.EmailID):
		return "its bytes are not those that were stored", nil
	}
	return "", err
}
