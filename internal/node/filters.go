package node

import (
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/filters"
)

// newScriptEditor returns an Editor for the Sieve scripts of the local users.
func (n *storeStage) newScriptEditor(c *config.Config) *filters.Editor {
	return &filters.Editor{Store: n.local, CanSend: c.Sieve.SMTP != "", AnnotationSize: int(c.Store.AnnotationSize), Log: n.log}
}
