package imapimport

import "context"

// Inventory reads the state of all folders that belong to the remote account, and changes nothing. It
// needs no Store and no State.
func (a *Account) Inventory(ctx context.Context) ([]Mailbox, error) {
	return a.InventorySince(ctx, nil)
}
