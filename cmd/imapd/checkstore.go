package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/mailstore"
)

func (a *app) checkStoreCommand() *cobra.Command {
	var o admin.CheckStore
	cmd := &cobra.Command{
		Use:   "check-store",
		Short: "Check the store for damage, and repair it",
		Long: `Check counts, quotas and message structures, and whether each message has its body.
The server may keep running. With S3, it reads a byte of each object, and lists the messages whose
objects the bucket does not send, such as archived ones.

--repair corrects wrong counts and removes data that belongs to no message; large messages
first stay in quarantine for 30 days. It never changes a message, or a database with damaged
pages. For those, see docs/guides/damaged-store.md.

Exit codes: 0 no faults, or all were repaired; 1 failure; 2 wrong usage; 3 faults remain.`,
		Example: `  imapd check-store
  imapd check-store --repair
  imapd check-store --deep`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var repaired, lost int
			found := []storeFault{}
			err := a.each(o, func(f mailstore.Finding) {
				found = append(found, storeFault{f.What, f.Repaired, f.Lost})
				note := ""
				if f.Lost {
					lost++
					note = " (mail is lost or damaged)"
				}
				if f.Repaired {
					repaired++
					note += " (repaired)"
				}
				if !a.json {
					fmt.Fprintf(a.stdout, "%s%s\n", f.What, note)
				}
			})
			if err != nil {
				return err
			}
			if a.json {
				err = printJSON(a.stdout, found)
			} else {
				_, err = fmt.Fprintf(a.stdout, "%s, %d repaired, %d with lost mail\n", display.Count(len(found), "fault"), repaired, lost)
			}
			if err == nil && len(found) > repaired {
				return &exitError{code: exitFaults}
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&o.Repair, "repair", false, "correct wrong counts, and remove data that belongs to no message")
	cmd.Flags().BoolVar(&o.Deep, "deep", false, "read each message and compare its hash (for PostgreSQL; the embedded store always does)")
	return a.withJSON("a JSON array of the faults", cmd)
}

// A storeFault is a fault in the output of "check-store --json".
type storeFault struct {
	Fault    string `json:"fault"`
	Repaired bool   `json:"repaired"`
	Lost     bool   `json:"lost"` // mail is lost or damaged
}

func (a *app) storeFormatCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "store-format [1|2]",
		Short: "Show or change the format of large messages in PostgreSQL",
		Long: `Format 2 compresses new large messages, and stores them once for all recipients.
Earlier versions cannot use such a database: choose it after the last node was upgraded.
The return to format 1 rewrites these messages, and needs free space for the whole
message of each recipient (docs/guides/store-upgrade.md). The servers may keep running.`,
		Example:   `  imapd store-format 2`,
		ValidArgs: []string{"1", "2"},
		Args:      cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs),
		RunE: func(_ *cobra.Command, args []string) error {
			to, _ := strconv.Atoi(strings.Join(args, "")) // 0 without an argument
			format, err := a.do(admin.StoreFormat{To: to})
			if err != nil {
				return err
			}
			return a.printf("%d\n", format)
		},
	}
}
