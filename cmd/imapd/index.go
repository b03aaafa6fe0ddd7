package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/quota"
)

func (a *app) indexCommand() *cobra.Command {
	return group(&cobra.Command{
		Use:   "index",
		Short: "Show, build and verify the search index",
		Long: `Show, build and verify the full-text index for SEARCH. The server indexes new
messages automatically. All commands may run while the server runs and mail arrives, and on
several nodes at the same time. A search reads the messages that are not indexed yet. If
OpenSearch has lost single documents, searches miss them until "imapd index fix" has run.`,
	}, a.worksOnIndex(admin.IndexStatus, &cobra.Command{
		Use:   "status",
		Short: "Show how much mail is in the index",
		Long: `Show the state of the index, with --user for each mailbox:

  MESSAGES   messages in the mailbox
  INDEXED    messages in the index; some of them may be expunged
  UNINDEXED  newer messages, which each search reads; the server indexes 64 at a time
  ALWAYS     indexed messages that each search must still read, because they could not be
             read, have too much text, or have lost their text in OpenSearch
  SIZE       of the index`,
		Example: `  imapd index status
  imapd index status --user alice@example.org`,
	}), a.worksOnIndex(admin.IndexRebuild, &cobra.Command{
		Use:   "rebuild",
		Short: "Build a new index",
		Long: `Build a new index of each selected mailbox, mailbox by mailbox. After an interruption, the
remaining mailboxes keep their old index. In the end, the command clears the cached search results
of all nodes, and names the nodes that it cannot reach.`,
		Example: `  imapd index rebuild --user alice@example.org --mailbox Archive
  imapd index rebuild --all --rate 500
  imapd index rebuild --all --continue`,
	}), a.worksOnIndex(admin.IndexVerify, &cobra.Command{
		Use:   "verify",
		Short: "Compare the index with the messages",
		Long: `Read all indexed messages, and check that the index has the whole text of each.

Exit codes: 0 no faults; 1 failure; 2 wrong usage; 3 there are faults. "imapd index fix"
corrects them.`,
		Example: `  imapd index verify --all`,
	}), a.worksOnIndex(admin.IndexFix, &cobra.Command{
		Use:   "fix",
		Short: "Verify the index, and correct it",
		Long: `Verify the index of each selected mailbox, and rebuild it if it has faults. Then index the
messages that are missing, and clear the nodes' cached search results as "imapd index rebuild" does.`,
		Example: `  imapd index fix --all`,
	}))
}

// worksOnIndex completes a command that does some work on the index of selected mailboxes.
func (a *app) worksOnIndex(do string, cmd *cobra.Command) *cobra.Command {
	w := admin.IndexWork{Do: do}
	var all, resume bool
	cmd.Args = noArguments
	cmd.RunE = func(*cobra.Command, []string) error {
		if resume {
			w.Do = admin.IndexComplete
		}
		return a.index(w)
	}
	flags := cmd.Flags()
	flags.StringVarP(&w.User, "user", "u", "", "only the mailboxes of this `user`")
	flags.StringVar(&w.Mailbox, "mailbox", "", "only the `mailbox` of this name")
	if do != admin.IndexStatus {
		cmd.Use += " (--user USER [--mailbox MAILBOX] | --all)"
		flags.BoolVar(&all, "all", false, "the mailboxes of all users")
		flags.IntVar(&w.Rate, "rate", 0, "read at most this `number` of messages a second; 0: no limit")
		cmd.MarkFlagsOneRequired("user", "all")
		cmd.MarkFlagsMutuallyExclusive("user", "all")
		cmd.MarkFlagsMutuallyExclusive("mailbox", "all")
	}
	if do == admin.IndexRebuild {
		flags.BoolVar(&resume, "continue", false, "keep the index, and only add the missing messages")
	}
	return a.withJSON("a JSON list with one entry for each mailbox", cmd)
}

// index does the selected work on the search index, with a progress bar, and prints the results.
func (a *app) index(w admin.IndexWork) error {
	w.Sum = w.User == "" && !a.json
	var p *progress
	var out []admin.IndexReport
	var uncleared []string
	err := a.each(w, func(r admin.IndexReport) {
		switch {
		case r.State != nil:
			out = append(out, r)
		case r.Uncleared != nil:
			uncleared = r.Uncleared
		case r.Read > 0 && p != nil:
			p.add(r.User+" "+r.Mailbox, int64(r.Read))
		case r.Total > 0 && w.Do != admin.IndexStatus:
			p = a.newProgress(int64(r.Total), "messages")
		}
	})
	if p != nil {
		p.finish()
	}
	a.warnOfCachedSearches(uncleared)
	if err != nil {
		if p != nil && w.Do == admin.IndexRebuild {
			err = fmt.Errorf("%w\nThe remaining mailboxes keep their old index. Run the command again to rebuild them", err)
		}
		return err
	}
	return a.showIndex(w, out)
}

// warnOfCachedSearches names the nodes that may still answer searches from the old index.
func (a *app) warnOfCachedSearches(nodes []string) {
	switch {
	case slices.Contains(nodes, admin.AllNodes):
		fmt.Fprintln(a.stderr, `warning: no server runs here, so running nodes keep their cached search results. `+
			`Run "imapd index fix" on one of them.`)
	case len(nodes) > 0:
		fmt.Fprintf(a.stderr, "warning: the cached search results of these nodes were not cleared: %s. "+
			"If they are running, restart them.\n", strings.Join(nodes, ", "))
	}
}

// showIndex prints the state of each mailbox's index. It returns an error if there were failures or
// faults.
func (a *app) showIndex(w admin.IndexWork, list []admin.IndexReport) error {
	var sum admin.IndexedText
	faulty, failed := false, false
	for _, r := range list {
		s := r.State
		sum.Add(s)
		faulty = faulty || len(s.Faults) > 0
		failed = failed || s.Error != ""
		if !a.json {
			for _, fault := range s.Faults {
				fmt.Fprintf(a.stdout, "%s %s: %s\n", r.User, r.Mailbox, fault)
			}
			if s.Error != "" {
				fmt.Fprintf(a.stderr, "%s %s: %s\n", r.User, r.Mailbox, s.Error)
			}
		}
	}
	var err error
	if a.json {
		err = printJSON(a.stdout, append([]admin.IndexReport{}, list...))
	} else {
		err = writeIndex(a.stdout, list, w.User != "", &sum)
	}
	switch {
	case err != nil:
		return err
	case failed:
		return errors.New("some mailboxes or messages could not be read; the reasons are above")
	case faulty && w.Do == admin.IndexVerify:
		return &exitError{code: exitFaults}
	}
	return nil
}

// writeIndex writes a table with the totals, and with perMailbox a row for each mailbox too.
func writeIndex(out io.Writer, list []admin.IndexReport, perMailbox bool, sum *admin.IndexedText) error {
	mailboxes := 0
	for _, r := range list {
		mailboxes += max(r.Summed, 1)
	}
	if !perMailbox {
		list = nil
	}
	rows := append(slices.Clone(list), admin.IndexReport{Mailbox: "(" + display.Count(mailboxes, "mailbox") + ")", State: sum})
	return writeTable(out, rows, "MAILBOX\tMESSAGES\tINDEXED\tUNINDEXED\tALWAYS\tSIZE", func(r admin.IndexReport) []any {
		s := r.State
		return []any{r.Mailbox, s.Messages, s.Indexed, s.Unindexed, s.Always, quota.FormatSize(s.Size)}
	})
}
