//go:build unix

package clients

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestThunderbirdSearch: Thunderbird finds a text on the server ("Run search on server").
func TestThunderbirdSearch(t *testing.T) {
	e2e.SkipIfShort(t)
	e2e.Need(t, "python3", "thunderbird")
	t.Parallel()
	n := e2e.StartNode(t, nil)
	e2e.Thunderbird(t, "--imap", n.IMAP, "deliver", n.IMAP, "search", "starling KEEPS your", "search", "can read")
}

// searchedWords occur in the messages of TestSearchMeanwhile. Some are parts of others.
var searchedWords = strings.Fields("minute minutes Grüße straße ada lovelace 会議 x@example 2026 ut")

// TestSearchMeanwhile: with the index, SEARCH finds the same messages as without it, while other
// clients add and expunge messages and the index follows.
func TestSearchMeanwhile(t *testing.T) {
	t.Parallel()
	searchMeanwhile(t, []*node.Node{e2e.StartNode(t, nil)}, 500, 150, nil)
}

// searchMeanwhile compares searches with and without the index on the first node. The mailbox has
// before as its number of messages at the start. Meanwhile a client of each node adds
// and expunges messages, and the function work runs once, unless it is nil. The searches end after
// the given number of rounds and the end of work.
func searchMeanwhile(t *testing.T, nodes []*node.Node, before, rounds int, work func()) {
	t.Helper()
	random := rand.New(rand.NewPCG(1, 1))
	writer := e2e.Login(t, nodes[0], nil)
	for range before {
		appendWords(t, writer, random)
	}
	done, worked := make(chan struct{}), make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(done)
	for i, n := range nodes {
		c := e2e.Login(t, n, nil)
		e2e.Select(t, c, "INBOX")
		wg.Go(func() { changeWords(t, c, rand.New(rand.NewPCG(2, uint64(i))), before, done) })
	}
	wg.Go(func() {
		defer close(worked)
		if work != nil {
			work()
		}
	})

	c := e2e.Login(t, nodes[0], nil)
	e2e.Select(t, c, "INBOX")
	hits := 0
	for round, ended := 0, false; round < rounds || !ended; round++ {
		select {
		case <-worked:
			ended = true
		default:
		}
		word := searchedWords[random.IntN(len(searchedWords))]
		key := imap.SearchCriteria{Text: []string{word}}
		if random.IntN(2) == 0 {
			key = imap.SearchCriteria{Body: []string{word}, Not: []imap.SearchCriteria{{Text: []string{searchedWords[random.IntN(len(searchedWords))]}}}}
		}
		hits += compareSearches(t, c, key)
	}
	if hits == 0 {
		t.Error("nothing was found")
	}
}

// changeWords adds and expunges messages until the channel done is closed.
func changeWords(t *testing.T, c *imapclient.Client, random *rand.Rand, before int, done chan struct{}) {
	for {
		select {
		case <-done:
			return
		default:
		}
		uid := appendWords(t, c, random)
		if uid%5 > 0 {
			continue
		}
		old := imap.UIDSetNum(uid - imap.UID(random.IntN(min(before, int(uid)))))
		if err := c.Store(old, &imap.StoreFlags{Op: imap.StoreFlagsAdd, Silent: true, Flags: []imap.Flag{imap.FlagDeleted}}, nil).Close(); err != nil {
			t.Error(err)
		}
		if err := c.UIDExpunge(old).Close(); err != nil {
			t.Error(err)
		}
	}
}

// compareSearches searches for a key with the index and without it. Both searches must find the
// same messages. It returns their number.
func compareSearches(t *testing.T, c *imapclient.Client, key imap.SearchCriteria) int {
	t.Helper()
	all := e2e.UIDsOf(t, c)
	uids := imap.UIDSet{{Start: 1, Stop: all[len(all)-1]}}
	// No message has the flag $Never, but SEARCH must check the flag in each message. So this
	// search cannot use the index.
	scan := imap.SearchCriteria{UID: []imap.UIDSet{uids}, Or: [][2]imap.SearchCriteria{{key, {Flag: []imap.Flag{"$Never"}}}}}
	key.UID = []imap.UIDSet{uids}
	with, without := search(t, c, &key), search(t, c, &scan)
	for _, uid := range slices.Concat(with, without) {
		if slices.Contains(with, uid) == slices.Contains(without, uid) {
			continue
		}
		// The message may have been expunged between the two searches.
		if left := search(t, c, &imap.SearchCriteria{UID: []imap.UIDSet{imap.UIDSetNum(uid)}}); len(left) > 0 {
			t.Fatalf("%+v: UID %d is found with the index: %t, without: %t", key, uid, slices.Contains(with, uid), slices.Contains(without, uid))
		}
	}
	return len(with)
}

func search(t *testing.T, c *imapclient.Client, key *imap.SearchCriteria) []imap.UID {
	t.Helper()
	found, err := c.UIDSearch(key, nil).Wait()
	if err != nil {
		t.Fatal(err)
	}
	return found.AllUIDs()
}

// appendWords appends a message with some of searchedWords, and returns its UID.
func appendWords(t *testing.T, c *imapclient.Client, random *rand.Rand) imap.UID {
	t.Helper()
	text := "Subject: " + searchedWords[random.IntN(2)] + "\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n"
	for i := range 40 {
		if random.IntN(60) == 0 {
			text += searchedWords[random.IntN(len(searchedWords))] + " "
		}
		text += fmt.Sprintf("filler%d%s", random.IntN(1000), []string{" ", "\r\n"}[i%8/7])
	}
	w := c.Append("INBOX", int64(len(text)), nil)
	_, err := w.Write([]byte(text))
	if err == nil {
		err = w.Close()
	}
	data, waitErr := w.Wait()
	if err != nil || waitErr != nil {
		t.Error(err, waitErr)
		return 1
	}
	return data.UID
}
