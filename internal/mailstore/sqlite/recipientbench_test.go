package sqlite

import (
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/storetest"
)

func BenchmarkRecipient(b *testing.B) {
	storetest.BenchmarkRecipient(b, open(b, Options{}))
}
