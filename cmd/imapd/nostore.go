package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// storeCommands and their subcommands see only the built-in store, and never the backends.
var storeCommands = []string{
	"account", "acl", "check-store", "events watches", "export", "import", "index", "mail", "mailbox", "quota",
	"resume-cleanup", "sieve", "store-format", "user",
}

const missingStoreNote = `This command is for the built-in store, and this node has none (store.kind = "none").`

// noteMissingStore explains the error or the empty result of such a command on a proxy without a store.
func (a *app) noteMissingStore(cmd *cobra.Command, err error) {
	printedJSON := a.json && err == nil // a script may read both outputs together
	if a.withoutStore && needsStore(cmd) && !printedJSON {
		fmt.Fprintln(a.stderr, missingStoreNote)
	}
}

func needsStore(cmd *cobra.Command) bool {
	if !cmd.HasParent() {
		return false
	}
	_, name, _ := strings.Cut(cmd.CommandPath(), " ")
	return slices.Contains(storeCommands, name) || needsStore(cmd.Parent())
}
