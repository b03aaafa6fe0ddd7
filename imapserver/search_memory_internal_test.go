package imapserver

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A patientClient stays connected.
type patientClient struct{ searcherClient }

func (patientClient) ctx() context.Context { return context.Background() }
func (patientClient) checkClient() error   { return nil }

// TestLargeSearchesTakeTurns: while two of the largest searches run, only further large ones of the
// built-in store wait.
func TestLargeSearchesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var workers searchWorkers
		take := func(user byte, isBuiltIn bool, keys imapwire.SearchAnd) (func(), error) {
			sr := searcher{
				client:  patientClient{},
				account: new(account),
				access:  access{user: &connUser{Account: mailbox.AccountID{user}}},
				workers: &workers,
			}
			if !isBuiltIn {
				sr.account.backend = struct{ mailstore.Backend }{}
			}
			return sr.takeKeyMemory(keys, time.Now().Add(time.Minute))
		}
		manyKeys := slices.Repeat(imapwire.SearchAnd{imapwire.SearchText{Text: "a"}}, 20_000)
		longText := imapwire.SearchAnd{imapwire.SearchNot{Key: imapwire.SearchText{Text: strings.Repeat("a", 200_000)}}}
		endFirst, err := take(1, true, manyKeys)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := take(2, true, longText); err != nil {
			t.Fatal(err)
		}
		if _, err := take(3, true, manyKeys); err != errSearchTimeout {
			t.Errorf("a third large search: %v", err)
		}
		if _, err := take(3, true, manyKeys[:500]); err != nil {
			t.Errorf("a small search: %v", err)
		}
		if _, err := take(3, false, manyKeys); err != nil {
			t.Errorf("a search at a backend: %v", err)
		}
		endFirst()
		if _, err := take(3, true, manyKeys); err != nil {
			t.Errorf("after the first search: %v", err)
		}
	})
}
