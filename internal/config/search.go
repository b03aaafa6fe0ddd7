package config

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// EngineOpenSearch is the value of Search.Engine for a search index in OpenSearch or Elasticsearch.
const EngineOpenSearch = "opensearch"

// Search configures the index with which the command SEARCH finds text (docs/guides/search.md).
type Search struct {
	// Whether Starling indexes the text of messages, which takes about half as much space as the
	// text. Without an index, SEARCH reads every message.
	Index bool `toml:"index" default:"true"`
	// Where the index is kept. `builtin` keeps it in the mail store, which takes less space and is
	// usually the better choice. `opensearch` is for sites that already run OpenSearch or
	// Elasticsearch.
	Engine string `toml:"engine" default:"builtin" oneof:"builtin opensearch"`
	// How many messages a node may index per second. 0 removes the limit.
	Rate int `toml:"rate" default:"500" min:"0" max:"1000000"`
	// How much memory is used to cache search results, so that a repeated search only reads the new
	// messages and the earlier matches. `"0"` disables the cache, and so does an `extractor`.
	Cache Size `toml:"cache" default:"8MiB" min:"0" max:"1GiB"`
	// A program that extracts text from attachments, with its arguments, such as
	// `["pdftotext", "-", "-"]`. It must read the attachment from standard input and write UTF-8 to
	// standard output. Without one, attachments are not searched.
	Extractor []string `toml:"extractor" spaces:"yes"`
	// The content types that are passed to the extractor, such as `"application/pdf"` or
	// `"application/*"`.
	ExtractorTypes []string `toml:"extractor_types" default:"application/pdf"`
	// How long the extractor may run for one attachment.
	ExtractorTimeout time.Duration `toml:"extractor_timeout" default:"20s" min:"100ms" max:"10m"`
	// The largest attachment that is passed to the extractor.
	ExtractorInput Size `toml:"extractor_input" default:"32MiB" min:"1KiB" max:"1GiB"`
	// The maximum amount of text that is taken from one attachment.
	ExtractorOutput Size `toml:"extractor_output" default:"1MiB" min:"1KiB" max:"64MiB"`
	// How many extractors may run at the same time.
	ExtractorsAtOnce int `toml:"extractors_at_once" default:"1" min:"1" max:"1000"`

	// These settings apply with `search.engine = "opensearch"`.
	OpenSearch OpenSearch `toml:"opensearch"`
}

// OpenSearch configures the connection to the OpenSearch or Elasticsearch server that has the
// search index.
type OpenSearch struct {
	// The server's URL. It must use HTTPS, unless the server is on this machine or you set
	// `insecure`.
	URL string `toml:"url" default:"http://127.0.0.1:9200"`
	// Whether plain HTTP to another machine is allowed, which sends the text of all mail
	// unencrypted.
	Insecure bool `toml:"insecure"`
	// A PEM file with the CAs that are trusted to sign the server's certificate. If it is empty,
	// the system's CAs are used.
	CAFile string `toml:"ca_file" path:"yes" empty:"widens"`
	// The user name with which Starling authenticates, if the server requires one.
	User string `toml:"user"`
	// The password of `user`.
	Password string `toml:"password" secret:"yes"`
	// An API key, to use instead of `user` and `password`.
	APIKey string `toml:"api_key" secret:"yes"`
	// The prefix of the index's name. Installations that share a server need different prefixes.
	Index string `toml:"index" default:"starling"`
	// How many shards a new index gets; use one for every 30 GB. They are unrelated to
	// `store.shards`.
	Shards int `toml:"shards" default:"4" min:"1" max:"1000"`
	// How long a search waits for the server before it reads the messages itself.
	Timeout time.Duration `toml:"timeout" default:"3s" min:"10ms" max:"5m"`
	// The maximum size of a request, which the server must allow too. Messages that do not fit are
	// not indexed, so every search has to read them.
	Request Size `toml:"request_size" default:"5MiB" min:"64KiB" max:"1GiB"`
}

// indexName matches the allowed names of an index. It is stricter than the servers, since some
// characters have a special meaning in requests.
var indexName = lazy.Regexp(`^[a-z][a-z0-9_-]{0,99}$`)

func (d *decoder) checkSearch(s *Search) {
	for i, pattern := range s.ExtractorTypes {
		if _, err := path.Match(pattern, ""); err != nil || strings.Count(pattern, "/") != 1 {
			d.fault(fmt.Sprintf("search.extractor_types[%d]", i),
				"%q; allowed: a content type such as application/pdf or application/*", pattern)
		}
	}
	if s.Engine == EngineOpenSearch && len(s.Extractor) > 0 {
		d.fault("search.extractor", `only the engine "builtin" searches attachments`)
	}
	o := &s.OpenSearch
	d.report("search.opensearch.url", o.checkURL())
	if !indexName().MatchString(o.Index) {
		d.fault("search.opensearch.index",
			"%q; allowed: 1 to 100 lower-case letters, digits, underscores and hyphens, beginning with a letter", o.Index)
	}
	if o.APIKey != "" && o.User != "" {
		d.fault("search.opensearch.api_key", "is set together with user; allowed: one of them")
	} else {
		d.together("search.opensearch", "user", o.User, "password", o.Password)
	}
}

// checkURL returns an error if the URL is not allowed. The error does not contain the URL, which
// may have a password.
func (o *OpenSearch) checkURL() error {
	if u, err := url.Parse(o.URL); err == nil && (u.User != nil || u.RawQuery != "" || u.Fragment != "") {
		return errors.New("has more than a host and a path; allowed: https://host:9200, with the keys user and password or api_key")
	}
	return checkURL(o.URL, o.Insecure)
}
