package node

import (
	"fmt"

	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/cafile"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/search"
	"github.com/starling-mail/starling/search/opensearch"
)

// A searchIndex is the search index for the mail in the node's own store.
type searchIndex struct {
	mailstore.Searcher
	stats func() search.Stats
	end   func()
}

// hasIndex reports whether the mail in the node's own store is indexed.
func (n *Node) hasIndex(c *config.Config) bool {
	return c.Search.Index && c.Store.Kind != config.StoreNone
}

// serveSearch starts to index new mail, unless there is no index. serveEvents must run first.
func (n *Node) serveSearch(c *config.Config) error {
	if x := n.engine; x != nil {
		n.search = &searchIndex{remember(c, x), x.Stats, x.Close}
		return n.events.runner.Serve(x.Group())
	}
	if !n.hasIndex(c) {
		return nil
	}
	ix := search.NewIndexer(search.Options{Store: n.local, Rate: c.Search.Rate, Extraction: extraction(c), Log: n.log})
	s := search.NewSearcher(n.local, ix.Repair, n.log)
	stats := func() search.Stats {
		out := ix.Stats()
		s.AddTo(&out)
		return out
	}
	n.search = &searchIndex{s, stats, ix.Close}
	if len(c.Search.Extractor) == 0 { // the index has no text of attachments
		n.search.Searcher = remember(c, s)
	}
	return n.events.runner.Serve(ix.Group())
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
	return search.Extraction{Command: s.Extractor, Types: s.ExtractorTypes, Timeout: s.ExtractorTimeout,
		Input: int64(s.ExtractorInput), Output: int64(s.ExtractorOutput), AtOnce: s.ExtractorsAtOnce}
}

// searcher returns the index for the command SEARCH. It returns nil if there is no index.
func (s *searchIndex) searcher() mailstore.Searcher {
	if s == nil {
		return nil
	}
	return s.Searcher
}

// close stops the work on the index. Call it before the store is closed.
func (s *searchIndex) close() {
	if s != nil {
		s.end()
	}
}

// openSearchEngine prepares the use of OpenSearch for the mail in the node's own store, if it is
// configured. It does not connect to OpenSearch.
func (n *Node) openSearchEngine(c *config.Config) error {
	if !n.hasIndex(c) || c.Search.Engine != config.EngineOpenSearch {
		return nil
	}
	o := &c.Search.OpenSearch
	roots, err := cafile.Load(o.CAFile)
	if err != nil {
		return fmt.Errorf("search.opensearch.ca_file: %w", err)
	}
	x, err := opensearch.New(opensearch.Options{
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
	if err != nil {
		return err
	}
	n.engine = x
	n.admin.SearchEngine = func(rate int, report func(int)) search.Maintenance { return x.Maintainer(rate, report) }
	return nil
}
