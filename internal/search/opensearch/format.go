package opensearch

import (
	"context"
	"errors"
	"net/http"

	"github.com/emersion/go-imap/v2"
)

// format is the version of the documents, their analysis, and the text that package message finds
// in mails. It is part of the index's name, so a new version begins with an empty index.
const format = "v3"

// A document is a message in the engine.
type document struct {
	Mailbox string   `json:"mailbox"`
	Build   string   `json:"build"` // see state
	UID     imap.UID `json:"uid"`
	// Any means that not all text of the message is indexed. So every search returns this message.
	Any    bool   `json:"any,omitempty"`
	Header string `json:"header,omitempty"`
	Body   string `json:"body,omitempty"`
}

type object = map[string]any

// template returns the settings of the index. The engine has them as an index template: it also
// applies them if the index was deleted, and a new document creates the index again.
func (x *Index) template() object {
	keyword := object{"type": "keyword"}
	number := object{"type": "long"}
	text := object{"type": "text", "analyzer": "trigrams", "norms": false}
	return object{
		"index_patterns": []string{x.name},
		"priority":       10_000,
		"template": object{
			"settings": object{
				"number_of_shards":     x.o.Shards,
				"auto_expand_replicas": "0-1",
				"analysis": object{
					"tokenizer": object{"trigrams": object{"type": "ngram", "min_gram": 3, "max_gram": 3}},
					"analyzer":  object{"trigrams": object{"type": "custom", "tokenizer": "trigrams"}},
				},
			},
			"mappings": object{
				"_meta":   object{"starling": format},
				"dynamic": "strict",
				"_source": object{"excludes": []string{"header", "body"}}, // the mail store has the text
				"properties": object{
					"mailbox": keyword,
					"build":   keyword,
					"uid":     number,
					"done":    number,
					"any":     object{"type": "boolean"},
					"header":  text,
					"body":    text,
				},
			},
		},
	}
}

// prepare creates the index if it does not exist. It refuses an index that Starling has not made,
// because searches in it could miss messages.
func (x *Index) prepare(ctx context.Context) error {
	ok, err := x.exists(ctx)
	if ok || err != nil {
		return err
	}
	if err := x.client.do(ctx, writeTimeout, http.MethodPut, "/_index_template/"+x.name, x.template(), nil); err != nil {
		return err
	}
	failed := x.client.do(ctx, writeTimeout, http.MethodPut, "/"+x.name, nil, nil)
	if ok, err := x.exists(ctx); ok || err != nil {
		return err // another node may have created it
	}
	return failed
}

// exists reports whether the engine has the index.
func (x *Index) exists(ctx context.Context) (bool, error) {
	var answer map[string]struct {
		Mappings struct {
			Meta struct{ Starling string } `json:"_meta"`
		}
	}
	err := x.client.do(ctx, writeTimeout, http.MethodGet, "/"+x.name+"/_mapping", nil, &answer)
	if refused(err, http.StatusNotFound) {
		return false, nil
	}
	if err == nil && answer[x.name].Mappings.Meta.Starling != format {
		err = errors.New("index " + x.name + " of the search engine was not made by Starling: delete it, or choose another name")
	}
	return err == nil, err
}
