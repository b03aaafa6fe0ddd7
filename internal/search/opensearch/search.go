package opensearch

import (
	"context"
	"math"
	"net/http"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// fewMessages is the number of messages up to which reading them is faster than asking the
	// engine.
	fewMessages = 30
	// maxHits is the largest number of documents in an answer. By default, engines refuse requests
	// for more.
	maxHits = 10_000
	// behind is a number of messages. If the index lacks at least this many, a search requests its
	// repair, because no event may complete it soon, for example after an interrupted rebuild.
	behind = 2 * batch
	// retryDelay is how long searches do not ask an engine that has failed.
	retryDelay = 10 * time.Second
)

// Search implements mailstore.Searcher. The result includes all messages that the engine has not
// indexed. If the engine fails, Search returns an error. For retryDelay after that, it returns all
// messages without asking the engine, so that clients do not wait for the engine again.
func (x *Index) Search(ctx context.Context, box mailbox.ID, uids imap.UIDSet, key imapwire.SearchKey) (imap.UIDSet, error) {
	condition := new(translator).condition(key, 0)
	if condition == nil || uidset.Count(uids) <= fewMessages || time.Now().UnixNano() < x.retryAt.Load() {
		return uids, nil
	}
	limited, stop := context.WithTimeout(ctx, x.o.Timeout)
	defer stop()
	found, rest, err := x.find(limited, box, uids, anyOf(withoutText(), condition))
	if err != nil {
		if mailbox.KindOf(err) == mailbox.Unavailable && ctx.Err() == nil {
			x.retryAt.Store(time.Now().Add(retryDelay).UnixNano())
		}
		return nil, err
	}
	if uidset.Count(rest) >= behind {
		x.repair(box)
	}
	found = uidset.Merge(append(found, rest...))
	x.searches.Add(1)
	x.candidates.Add(uint64(uidset.Count(found)))
	x.excluded.Add(uint64(uidset.Count(uids) - uidset.Count(found)))
	return found, nil
}

// find returns the messages of uids that match a query, and those that are not indexed.
func (x *Index) find(ctx context.Context, box mailbox.ID, uids imap.UIDSet, query object) (found, rest imap.UIDSet, err error) {
	a, err := x.ask(ctx, box, uids, query)
	if err != nil {
		return nil, nil, err
	}
	if a.total <= len(a.hits) {
		unindexed := imap.UIDSet{{Start: a.done + 1, Stop: math.MaxUint32}}
		return uidset.Intersect(uids, a.messages()), uidset.Intersect(uids, unindexed), nil
	}
	// Too many messages match for one answer, so the UIDs are divided. The state may change between
	// the answers. So each answer decides for its own UIDs which of them are indexed.
	size := uint64(uidset.Count(uids)) * uint64(x.hits) / 2 / uint64(a.total) // about half an answer each
	for part := range uidset.Chunks(uids, uint32(max(1, size))) {
		more, left, err := x.find(ctx, box, part, query)
		if err != nil {
			return nil, nil, err
		}
		found = append(found, more...)
		rest = append(rest, left...)
	}
	return found, rest, nil
}

// An answer lists documents of one mailbox at one moment.
type answer struct {
	total int // documents that match; there may be more than hits
	hits  []hit
	build string
	done  imap.UID // 0: no message is indexed
}

// A hit is a message, or the state of the mailbox.
type hit struct {
	Fields struct {
		UID   []imap.UID
		Build []string
		Done  []imap.UID
	}
}

// ask asks the engine for the state of the mailbox, and for the messages that match a query. It
// considers all UIDs from the first to the last one in uids.
func (x *Index) ask(ctx context.Context, box mailbox.ID, uids imap.UIDSet, query object) (*answer, error) {
	span := object{"range": object{"uid": object{"gte": uids[0].Start, "lte": uids[len(uids)-1].Stop}}}
	body := object{
		"query":            all(ofMailbox(box), anyOf(object{"exists": object{"field": "done"}}, all(span, query))),
		"size":             x.hits,
		"track_total_hits": true,
		"sort":             []string{"_doc"},
		"_source":          false,
		"stored_fields":    "_none_",
		"docvalue_fields":  []string{"uid", "build", "done"},
	}
	var out struct {
		TimedOut *bool                 `json:"timed_out"`
		Shards   struct{ Failed *int } `json:"_shards"`
		Hits     struct {
			Total struct{ Value int }
			Hits  []hit
		}
	}
	path := x.path("_search", box) + "&allow_partial_search_results=false" +
		"&filter_path=timed_out,_shards.failed,hits.total.value,hits.hits.fields"
	err := x.client.do(ctx, x.o.Timeout, http.MethodPost, path, body, &out)
	if refused(err, http.StatusNotFound) {
		return new(answer), nil // there is no index yet
	}
	if err == nil && (out.TimedOut == nil || *out.TimedOut || out.Shards.Failed == nil || *out.Shards.Failed > 0) {
		err = &mailbox.Error{Kind: mailbox.Unavailable, Op: "search", Err: errIncomplete}
	}
	if err != nil {
		return nil, err
	}
	a := &answer{total: out.Hits.Total.Value, hits: out.Hits.Hits}
	for i := range a.hits {
		if f := &a.hits[i].Fields; len(f.Done) == 1 && len(f.Build) == 1 {
			a.done, a.build = f.Done[0], f.Build[0]
		}
	}
	return a, nil
}

// messages returns the messages among the hits. It leaves out documents that do not belong to the
// current build of the mailbox's index.
func (a *answer) messages() (set imap.UIDSet) {
	for i := range a.hits {
		if f := &a.hits[i].Fields; len(f.UID) == 1 && len(f.Build) == 1 && f.Build[0] == a.build {
			set = append(set, imap.UIDRange{Start: f.UID[0], Stop: f.UID[0]})
		}
	}
	return uidset.Merge(set)
}
