package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/webhook"
)

func (a *app) eventsCommand() *cobra.Command {
	cmd := group(&cobra.Command{
		Use:   "events",
		Short: "Show and control webhooks and other consumers of events",
		Long: `Show and control the durable groups. Each group handles every event of the store: the group
of a webhook sends the events to a receiver. An event that the group cannot handle becomes
a dead letter after some attempts, and the group continues.

In a cluster of proxies, each node has its own events and dead letters. These commands then cover
only this node, and the console's page "Webhooks" covers all nodes.`,
	}, a.eventsGroups(), a.eventsLag(), a.eventsDead(),
		a.changesGroup("pause", `Stop a group until "imapd events resume"; its events wait`,
			admin.ChangeEventGroup{Paused: new(true)}),
		a.changesGroup("resume", "Resume a paused group where it stopped",
			admin.ChangeEventGroup{Paused: new(false)}),
		a.changesGroup("rebuild", "Make a group reread the whole store; this has no effect on webhooks",
			admin.ChangeEventGroup{Rebuild: new(true)}),
		a.eventsRemove())
	a.noteOtherProxies(cmd)
	cmd.AddCommand(a.eventsWatches()) // they are in the store
	return cmd
}

// noteOtherProxies makes the commands below cmd say so if other nodes have events of their own.
func (a *app) noteOtherProxies(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		a.noteOtherProxies(sub)
	}
	if cmd.HasSubCommands() {
		return
	}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := a.config() // the command reports the error
		if err == nil && c.Cluster.Enabled && len(c.Upstreams) > 0 {
			fmt.Fprintln(a.stderr, "note: this covers only this node, but each proxy of the cluster has its own events; the console shows all nodes")
		}
		return run(cmd, args)
	}
}

// byGroup returns the groups sorted by name. If shards is true, a group has a row for each
// database, otherwise one row with the totals.
func byGroup(states []admin.EventGroup, shards bool) []admin.EventGroup {
	if shards {
		return sortedGroups(states)
	}
	return groupTotals(states)
}

// groupTotals returns one row for each group, sorted by name.
func groupTotals(states []admin.EventGroup) []admin.EventGroup {
	var list []admin.EventGroup
	for _, g := range states {
		i := slices.IndexFunc(list, func(sum admin.EventGroup) bool { return sum.Name == g.Name })
		if i < 0 {
			g.Shard = ""
			list = append(list, g)
			continue
		}
		sum := &list[i]
		sum.Paused = sum.Paused || g.Paused
		sum.Rebuild = sum.Rebuild || g.Rebuild
		sum.Behind += g.Behind
		sum.Lag = max(sum.Lag, g.Lag)
		sum.Dead += g.Dead
		if g.Node != "" && !slices.Contains(strings.Split(sum.Node, ","), g.Node) {
			sum.Node = strings.TrimPrefix(sum.Node+","+g.Node, ",")
		}
	}
	return sortedGroups(list)
}

func sortedGroups(groups []admin.EventGroup) []admin.EventGroup {
	list := append([]admin.EventGroup{}, groups...) // [] in JSON
	slices.SortStableFunc(list, func(x, y admin.EventGroup) int { return strings.Compare(x.Name, y.Name) })
	return list
}

func (a *app) eventsGroups() *cobra.Command {
	var shards bool
	cmd := &cobra.Command{
		Use:   "groups",
		Short: "Show all groups",
		Long: `Show all groups:

  STATE   running; paused; rebuilding: its listener reads the store, as the group is new
          or has missed events; unserved: no node handles its events, because it is not in
          the configuration, or because the node that did has just failed
  BEHIND  events that are not handled yet
  LAG     age of the oldest event that is not handled yet
  DEAD    dead letters; "imapd events dead list" shows them
  NODE    the node that handles the events; after the slash: the instance of its program`,
		Example: `  imapd events groups
  imapd events groups --shards --json`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			states, err := a.all(admin.ListEventGroups{}) // after an error: those of the other databases
			if err != nil && len(states) == 0 {
				return err
			}
			list := byGroup(states, shards)
			if a.json {
				return errors.Join(err, printJSON(a.stdout, list))
			}
			return errors.Join(err, a.showGroups(list, shards))
		},
	}
	cmd.Flags().BoolVar(&shards, "shards", false, "show one row for each database of the store")
	return a.withJSON("a JSON list", cmd)
}

func (a *app) showGroups(list []admin.EventGroup, shards bool) error {
	if len(list) == 0 {
		return a.printf("there are no groups; each [[webhook]] in the configuration makes one\n")
	}
	columns := "GROUP\tSTATE\tBEHIND\tLAG\tDEAD\tNODE"
	if shards {
		columns += "\tSHARD"
	}
	return writeTable(a.stdout, list, columns, func(g admin.EventGroup) []any {
		row := []any{g.Name, groupState(g), g.Behind, showLag(g), g.Dead, cmp.Or(g.Node, "-")}
		if shards {
			row = append(row, cmp.Or(g.Shard, "-"))
		}
		return row
	})
}

func groupState(g admin.EventGroup) string {
	switch {
	case g.Paused:
		return "paused"
	case g.Node == "":
		return "unserved"
	case g.Rebuild:
		return "rebuilding"
	}
	return "running"
}

func showLag(g admin.EventGroup) string {
	if g.Behind == 0 {
		return "-"
	}
	return lagOf(g).Round(time.Second).String()
}

func lagOf(g admin.EventGroup) time.Duration { return time.Duration(g.Lag * float64(time.Second)) }

func (a *app) eventsLag() *cobra.Command {
	limit := ""
	cmd := &cobra.Command{
		Use:   "lag [GROUP...]",
		Short: "Show how far groups are behind; with --over, fail if one is too far behind",
		Long: `Show how many events the groups have not handled yet, and the age of the oldest one.

Exit codes: 0 success; 1 failure; 2 wrong usage; 3 with --over: a group is further behind.`,
		Example: `  imapd events lag
  imapd events lag webhook:crm --over 10m`,
		RunE: func(cmd *cobra.Command, args []string) error {
			over, err := config.ParseDuration(cmp.Or(limit, "0s"))
			if err != nil {
				return usageErrorf("--over: %w", err)
			}
			states, err := a.all(admin.ListEventGroups{})
			if err != nil {
				return err
			}
			list := groupTotals(states)
			for _, name := range args {
				if !slices.ContainsFunc(list, func(g admin.EventGroup) bool { return g.Name == name }) {
					return fmt.Errorf("there is no group %q", name)
				}
			}
			if len(args) > 0 {
				list = slices.DeleteFunc(list, func(g admin.EventGroup) bool { return !slices.Contains(args, g.Name) })
			}
			err = a.show(list, "GROUP\tBEHIND\tLAG", func(g admin.EventGroup) []any {
				return []any{g.Name, g.Behind, showLag(g)}
			})
			if err != nil {
				return err
			}
			if limit != "" && slices.ContainsFunc(list, func(g admin.EventGroup) bool { return lagOf(g) > over }) {
				return &exitError{code: exitFaults}
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&limit, "over", "", "exit with 3 if a group is behind by more than this `time`, such as 10m")
	return a.withJSON("a JSON list, as \"imapd events groups\" does", cmd)
}

func (a *app) changesGroup(name, short string, o admin.ChangeEventGroup) *cobra.Command {
	return &cobra.Command{
		Use:     name + " GROUP",
		Short:   short,
		Example: "  imapd events " + name + " webhook:crm",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Group = args[0]
			return a.change(o)
		},
	}
}

func (a *app) eventsRemove() *cobra.Command {
	return &cobra.Command{
		Use:   "remove GROUP",
		Short: "Remove a group that is no longer in the configuration",
		Long: `Remove a group with its dead letters, after its webhook was removed from the configuration
of all nodes. Until then the store keeps the events that the group has not handled.`,
		Example: `  imapd events remove webhook:crm`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.change(admin.RemoveEventGroup{Group: args[0]})
		},
	}
}

func (a *app) eventsDead() *cobra.Command {
	return group(&cobra.Command{Use: "dead", Short: "Show, redeliver and delete dead letters: events that a group could not handle"},
		a.deadList(), a.deadShow(), a.deadRedeliver(), a.deadDelete())
}

func (a *app) deadRedeliver() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "redeliver",
		Short: "Redeliver dead letters",
		Long: `Redeliver dead letters, once their cause is fixed. The groups' nodes begin
within a third of events.lease. Letters that are handled disappear; the others stay.`,
	}
	return a.handlesDead(cmd, "will be handled again", func(c admin.DeadChoice) (int, error) {
		return a.do(admin.RedeliverDead{DeadChoice: c})
	})
}

func (a *app) deadDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete",
		Short: "Delete dead letters permanently",
		Long:  "Delete dead letters permanently. Their groups never handle these events.",
	}
	return a.handlesDead(cmd, "deleted", func(c admin.DeadChoice) (int, error) {
		return a.do(admin.RemoveDead{DeadChoice: c})
	})
}

func (a *app) deadList() *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use:   "list [GROUP]",
		Short: "Show the dead letters of a group, or of all groups",
		Example: `  imapd events dead list
  imapd events dead list webhook:crm --limit 1000 --json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return usageErrorf("--limit must be positive")
			}
			list, err := a.all(admin.ListDead{Group: strings.Join(args, ""), Limit: limit})
			if err != nil && len(list) == 0 {
				return err
			}
			if a.json {
				return errors.Join(err, printJSON(a.stdout, append([]admin.DeadEvent{}, list...)))
			}
			return errors.Join(err, a.showDead(list, limit))
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 100, "show at most this `number`")
	return a.withJSON("a JSON list, with events as webhooks send them", cmd)
}

func (a *app) showDead(list []admin.DeadEvent, limit int) error {
	if len(list) == 0 {
		return a.printf("no dead letters\n")
	}
	err := writeTable(a.stdout, list, "ID\tGROUP\tLAST ATTEMPT\tATTEMPTS\tEVENT\tERROR", func(d admin.DeadEvent) []any {
		if d.Due {
			d.Error = "(to be handled again) " + d.Error
		}
		return []any{d.ID, d.Group, d.Last.Local().Format(time.DateTime), d.Attempts, eventSummary(d.Event), display.Printable(d.Error)}
	})
	if err != nil || len(list) < limit {
		return err
	}
	return a.printf("these are only the first %d; --limit shows more\n", limit)
}

// eventSummary describes an event in a few words.
func eventSummary(e webhook.Event) string {
	s := e.Kind
	if e.User != "" {
		s += " " + display.Printable(e.User)
	}
	if e.Mailbox != "" {
		s += " " + display.Printable(e.Mailbox)
	}
	return s
}

func (a *app) deadShow() *cobra.Command {
	return a.withJSON("everything as a JSON object", &cobra.Command{
		Use:   "show ID",
		Short: "Show a dead letter with its event, as webhooks send it",
		Example: `  imapd events dead show 17
  imapd events dead show 17 --json`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.showOne(admin.GetDead{ID: args[0]}, func(out io.Writer, d admin.DeadEvent) error {
				fmt.Fprintf(out, "dead letter %s of %s\n", d.ID, d.Group)
				last := d.Last.Local().Format(time.DateTime)
				fmt.Fprintf(out, "%s, the last at %s: %s\n", display.Count(d.Attempts, "attempt"), last, display.Printable(d.Error))
				return printJSON(out, d.Event)
			})
		},
	})
}

// handlesDead completes a command that calls handle for the chosen dead letters. It prints their
// number, followed by outcome.
func (a *app) handlesDead(cmd *cobra.Command, outcome string, handle func(admin.DeadChoice) (int, error)) *cobra.Command {
	var group string
	var all bool
	cmd.Example = fmt.Sprintf("  imapd events dead %s 17 18\n  imapd events dead %[1]s --group webhook:crm", cmd.Name())
	cmd.Use += " (ID... | --group GROUP | --all)"
	cmd.RunE = func(_ *cobra.Command, ids []string) error {
		byID := len(ids) > 0
		byFlag := group != "" || all
		if byID == byFlag { // both or neither
			return usageErrorf("give IDs, or --group, or --all")
		}
		choices := []admin.DeadChoice{{Group: group}}
		if byID {
			choices = mapped(ids, func(id string) admin.DeadChoice { return admin.DeadChoice{ID: id} })
		}
		sum := 0
		for _, c := range choices {
			n, err := handle(c)
			sum += n
			if err != nil {
				return fmt.Errorf("%w (before that: %d %s)", err, sum, outcome)
			}
		}
		return a.printf("%s %s\n", display.Count(sum, "dead letter"), outcome)
	}
	cmd.Flags().StringVar(&group, "group", "", "all dead letters of this `group`")
	cmd.Flags().BoolVar(&all, "all", false, "the dead letters of all groups")
	cmd.MarkFlagsMutuallyExclusive("group", "all")
	return cmd
}
