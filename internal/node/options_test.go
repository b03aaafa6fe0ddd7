package node

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/config"
)

// TestSettings: the defaults of package imapserver and those of the configuration are the same.
func TestSettings(t *testing.T) {
	if diff := cmp.Diff(imapserver.DefaultSettings(), settings(config.Default())); diff != "" {
		t.Errorf("-imapserver +config:\n%s", diff)
	}
}

// TestStoreOptions: the settings of a store in PostgreSQL, with large messages in an object store,
// reach their packages.
func TestStoreOptions(t *testing.T) {
	c := config.Default()
	c.Store.MaxCopy, c.Store.Compress, c.Store.Postgres.StallTimeout = 7, false, 9*time.Second
	if o := (storeOpener{base: newBase(c, zerolog.Nop())}).postgresOptions(c, "host=db", nil); o.URL != "host=db" || o.MaxCopy != 7 || !o.Uncompress || o.StallTimeout != 9*time.Second || o.Inline != 64<<10 {
		t.Errorf("%+v", o)
	}
	c.Store.S3.Endpoint, c.Store.S3.ReadSize = "s3.example.org", 5<<10
	if o := s3Options(&c.Store.S3); o.Endpoint != "s3.example.org" || o.Insecure || o.Chunk != 5<<10 || o.PartSize != 8<<20 {
		t.Errorf("%+v", o)
	}
}
