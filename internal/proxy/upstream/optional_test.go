package upstream

import (
	"github.com/starling-mail/starling/internal/base/optional"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
)

// Type assertions find these methods, and would fail silently after a change to one.
var (
	_ optional.ServerAnswer = concealedAnswer{}
	_ imaprelay.Backend     = (*relayedSession)(nil)
)
