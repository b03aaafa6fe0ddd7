package semantics

import (
	"math"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestUIDValidity(t *testing.T) {
	for v, want := range map[uint32]mailbox.Kind{0: mailbox.Cannot, 1: mailbox.Other, MaxAdopted: mailbox.Other, MaxAdopted + 1: mailbox.Cannot, math.MaxUint32: mailbox.Cannot} {
		if err := CheckAdopted("test", v); err == nil != (want == mailbox.Other) || err != nil && mailbox.KindOf(err) != want {
			t.Errorf("adopting %d: %v", v, err)
		}
	}
	if err := CheckUIDValidity("test", math.MaxUint32); err != nil {
		t.Error(err)
	}
	if err := CheckUIDValidity("test", math.MaxUint32+1); mailbox.KindOf(err) != mailbox.Limit {
		t.Error(err)
	}
}
