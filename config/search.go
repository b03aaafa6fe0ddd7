package config

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"
	"time"
)

// EngineOpenSearch is the value of Search.Engine for a search index in OpenSearch or Elasticsearch.
const EngineOpenSearch = "opensearch"

// Search configures the index with which the command SEARCH finds text (docs/guides/search.md).
type Search struct {
	// Whether there is an index of the text of messages. Without an index, SEARCH reads all
	// messages. The index takes about half as many bytes as the text (docs/guides/search.md).
	Index bool `toml:"index" default:"true"`
	// "builtin" stores the index in the mail store. "opensearch" stores it in OpenSearch or
	// Elasticsearch, for installations that already run one of them. The built-in index is smaller,
	// and usually the better choice.
	Engine string `toml:"engine" default:"builtin" oneof:"builtin opensearch"`
	// The largest number of messages that a node adds to the index in a second; 0: no limit.
	Rate int `toml:"rate" default:"500" min:"0" max:"1000000"`
	// Memory for the results of searches. If a client repeats a search, the server then reads only
	// the new messages and the earlier matches. Results are not kept if there is an extractor. 0:
	// never.
	Cache Size `toml:"cache" default:"8MiB" min:"0" max:"1GiB"`
	// A program that extracts the text of attachments, with its arguments, such as ["pdftotext",
	// "-", "-"]. The program reads an attachment from standard input and writes UTF-8 text to
	// standard output. Empty: attachments are not searched.
	Extractor []string `toml:"extractor" spaces:"yes"`
	// The content types of the attachments for this program, such as "application/pdf" or
	// "application/*".
	ExtractorTypes []string `toml:"extractor_types" default:"application/pdf"`
	// Limits for one attachment: the time of the program, the size of the attachment, and the size
	// of its text. The last key limits the programs that run at the same time.
	ExtractorTimeout time.Duration `toml:"extractor_timeout" default:"20s" min:"100ms" max:"10m"`
	ExtractorInput   Size          `toml:"extractor_input" default:"32MiB" min:"1KiB" max:"1GiB"`
	ExtractorOutput  Size          `toml:"extractor_output" default:"1MiB" min:"1KiB" max:"64MiB"`
	ExtractorsAtOnce int           `toml:"extractors_at_once" default:"1" min:"1" max:"1000"`

	// For engine = "opensearch" only.
	OpenSearch OpenSearch `toml:"opensearch"`
}

// OpenSearch configures the connection to the OpenSearch or Elasticsearch server that has the
// search index.
type OpenSearch struct {
	// https, or http for this machine. insecure = true allows http for other machines: the text of
	// all mail is then sent without encryption.
	URL      string `toml:"url" default:"http://127.0.0.1:9200"`
	Insecure bool   `toml:"insecure"`
	// The authorities that may have signed the server's certificate (PEM); empty: the system's.
	CAFile string `toml:"ca_file" path:"yes"`
	// Either a user with a password, or an API key, or neither.
	User     string `toml:"user"`
	Password string `toml:"password" secret:"yes"`
	APIKey   string `toml:"api_key" secret:"yes"`
	// The beginning of the index's name. Installations that share a server need different names.
	Index string `toml:"index" default:"starling"`
	// The number of shards of a new index in the engine. Use one for each 30 GB. These shards have
	// nothing to do with store.shards.
	Shards int `toml:"shards" default:"4" min:"1" max:"1000"`
	// A search waits this long for an answer. Then it reads the messages itself.
	Timeout time.Duration `toml:"timeout" default:"3s" min:"10ms" max:"5m"`
	// The largest size of a request. The server must allow this size too. Messages that do not fit
	// into a request are not indexed, so each search reads them.
	Request Size `toml:"request_size" default:"5MiB" min:"64KiB" max:"1GiB"`
}

// indexName matches the allowed names of an index. It is stricter than the servers, since some
// characters have a special meaning in requests.
var indexName = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,99}$`)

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
	if !indexName.MatchString(o.Index) {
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
