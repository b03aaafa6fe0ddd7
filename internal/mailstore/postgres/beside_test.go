package postgres

import (
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
)

// BenchmarkBeside measures the appends of one user while another makes large changes.
func BenchmarkBeside(b *testing.B) {
	storetest.Beside(b, 100_000, func(b *testing.B) mailstore.Store { return open(b, Options{}) })
}
