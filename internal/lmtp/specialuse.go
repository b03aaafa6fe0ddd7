package lmtp

import (
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

func (h scriptHost) HasSpecialUse(name, use string) (bool, error) {
	all, err := h.srv.o.Store.List(h.ctx, h.account)
	if err != nil {
		return false, err
	}
	for _, box := range all {
		if name != "" && box.Name != mailbox.CanonicalName(name) {
			continue
		}
		for _, attribute := range box.SpecialUse {
			if strings.EqualFold(string(attribute), use) {
				return true, nil
			}
		}
	}
	return false, nil
}
