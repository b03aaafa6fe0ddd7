package config

import (
	"strings"
	"testing"
)

// TestOpenSearchFaults: each mistake is reported with its line. No fault contains a secret.
func TestOpenSearchFaults(t *testing.T) {
	for _, c := range []struct{ doc, want string }{
		{"url = ''", `:3: search.opensearch.url: is missing`},
		{"url = 'sesame'", `:3: search.opensearch.url: is no URL`},
		{"url = 'http://search.example.org:9200'", `:3: search.opensearch.url: sends mail data without encryption`},
		{"url = 'https://ada:sesame@search.example.org'", `:3: search.opensearch.url: has more than a host and a path`},
		{"index = 'a*'", `:3: search.opensearch.index: "a*"; allowed: 1 to 100 lower-case letters`},
		{"user = 'ada'", `:2: search.opensearch.password: user and password must be set together`},
		{"user = 'ada'\npassword = 'sesame'\napi_key = 'sesame'", `:5: search.opensearch.api_key: is set together with user`},
		{"shards = 0", `:3: search.opensearch.shards: `},
		{"[search]\nengine = 'opensearch'\nextractor = ['cat']", `:3: search.extractor: only the engine "builtin"`},
		{"[search]\nengine = 'solr'", `:2: search.engine: "solr"; allowed: builtin, opensearch`},
		{"url = 'https://search.example.org/os/'\napi_key = 'sesame'", ""},
		{"url = 'http://search.example.org:9200'\ninsecure = true", ""},
	} {
		doc := c.doc
		if !strings.HasPrefix(doc, "[") {
			doc = "[search]\n[search.opensearch]\n" + doc
		}
		_, err := Parse("c", []byte(doc))
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), "c"+c.want)) {
			t.Errorf("%s\ngives %v\nwant %s", doc, err, c.want)
		}
		if err != nil && strings.Contains(err.Error(), "sesame") {
			t.Errorf("a fault shows a secret: %v", err)
		}
	}
}
