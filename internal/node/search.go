package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/internal/search/opensearch"
)

// A searchIndex is the search index for the mail in the built-in store.
type searchIndex struct {
	mailstore.Searcher
	group   durable.Group // indexes new mail
	stats   func() search.Stats
	indexer *search.Indexer // nil with OpenSearch
}

// hasIndex reports whether the mail in the built-in store is indexed.
func hasIndex(c *config.Config) bool {
	return c.Search.Index && c.Store.Kind != config.StoreNone
}

// newSearchIndex returns nil if there is no index.
func (n *storeStage) newSearchIndex(c *config.Config) *searchIndex {
	if n.openSearch != nil {
		return &searchIndex{Searcher: remember(c, n.openSearch), group: n.openSearch.Group(), stats: n.openSearch.Stats}
	}
	if !hasIndex(c) {
		return nil
	}
	indexer := search.NewIndexer(search.Options{Store: n.local, Rate: c.Search.Rate, Extraction: extraction(c), Log: n.log})
	searcher := search.NewSearcher(n.local, indexer.Repair, n.log)
	index := &searchIndex{Searcher: searcher, group: indexer.Group(), indexer: indexer}
	index.stats = func() search.Stats {
		stats := indexer.Stats()
		searcher.AddTo(&stats)
		return stats
	}
	if len(c.Search.Extractor) == 0 { // the index has no text of attachments
		index.Searcher = remember(c, searcher)
	}
	return index
}

// remember returns a Searcher that remembers the results of s, unless the configuration forbids it.
func remember(c *config.Config, s mailstore.Searcher) mailstore.Searcher {
	if c.Search.Cache == 0 {
		return struct{ mailstore.Searcher }{s} // without the text of attachments
	}
	return search.NewMemory(s, int(c.Search.Cache))
}

func extraction(c *config.Config) search.Extraction {
	s := &c.Search
	return search.Extraction{
		Command: s.Extractor,
		Types:   s.ExtractorTypes,
		Timeout: s.ExtractorTimeout,
		Input:   int64(s.ExtractorInput),
		Output:  int64(s.ExtractorOutput),
		AtOnce:  s.ExtractorsAtOnce,
	}
}

// searcher returns the index for the command SEARCH. It returns nil if there is no index.
func (s *searchIndex) searcher() mailstore.Searcher {
	if s == nil {
		return nil
	}
	return s.Searcher
}

// forget clears the cache of results, if there is one.
func (s *searchIndex) forget() {
	memory, ok := s.searcher().(*search.Memory)
	if ok {
		memory.Forget()
	}
}

// forgetSearches implements admin.Service.ForgetSearches.
func (s *Server) forgetSearches(ctx context.Context) (uncleared []string) {
	s.search.forget()
	if s.member == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, connections.NodeWait)
	defer cancel()
	others := s.otherNodes()
	errs := nodemsg.AskAll(others, func(node string) error {
		_, err := s.member.Ask(ctx, node, []byte{nodemsg.ForgetSearches})
		return err
	})
	uncleared = s.missingNodes() // they may be cut off, and still serve clients
	for i, err := range errs {
		if err != nil {
			uncleared = append(uncleared, others[i])
		}
	}
	slices.Sort(uncleared)
	return slices.Compact(uncleared)
}

// close stops the work on the index. Call it before the store is closed.
func (s *searchIndex) close() {
	if s != nil && s.indexer != nil {
		s.indexer.Close()
	}
}

// newSearchEngine prepares the use of OpenSearch for the mail in the built-in store, if it is
// configured. It does not connect to OpenSearch.
func (n *storeStage) newSearchEngine(c *config.Config) (*opensearch.Index, error) {
	if !hasIndex(c) || c.Search.Engine != config.EngineOpenSearch {
		return nil, nil
	}
	o := &c.Search.OpenSearch
	roots, err := cafile.Load(o.CAFile)
	if err != nil {
		return nil, fmt.Errorf("search.opensearch.ca_file: %w", err)
	}
	return opensearch.New(opensearch.Options{
		Roots:     roots,
		RootsFile: o.CAFile,
		UserAgent: "Starling",
		Store:     n.local,
		Rate:      c.Search.Rate,
		Log:       n.log,
		URL:       o.URL,
		User:      o.User,
		Password:  o.Password,
		APIKey:    o.APIKey,
		Index:     o.Index,
		Shards:    o.Shards,
		Timeout:   o.Timeout,
		Request:   int(o.Request),
	})
}

// imapserver finds these methods by type assertions.
var (
	_ mailstore.LearningSearcher   = (*search.Memory)(nil)
	_ mailstore.AttachmentSearcher = (*search.Searcher)(nil)
)
