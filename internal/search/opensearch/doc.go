// Package opensearch stores the search index in a server of OpenSearch or Elasticsearch, the
// engine. An [Index] finds messages, adds new ones as the listener of a durable group, and
// maintains the index for an operator.
//
// The engine has a document for each message, and another one for the state of each mailbox. The
// state has the UID up to which messages are indexed. The engine's answer to a search also includes
// this state, as it was at the moment of the search. The result of the search includes all messages
// with higher UIDs, because they are not indexed yet. All documents of a mailbox are in one shard
// of the engine.
//
// The text of a message is in folded case and indexed by its trigrams with their positions. So the
// engine finds any part of a word, in any language. The package uses only those parts of the API
// that OpenSearch and Elasticsearch have in common.
//
// The engine's answers are only candidates, which SEARCH confirms by reading the messages. An
// answer with a failed shard or a timeout is not used, and searches then avoid the engine for ten
// seconds. A node updates a state only if no other node has changed it, and only after all replicas
// have the messages. A rebuild has a new build number, so late writes for the old build do no harm.
//
// The package uses net/http, because it needs few requests, and Elasticsearch's client refuses
// OpenSearch. The trigrams reveal the text, so the engine needs the same protection as the mail
// store.
package opensearch
