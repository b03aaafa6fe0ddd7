// Bench measures Starling and other mail servers on one machine, by running bench/imapload. See
// docs/internals/performance.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/dovecot"
)

const usage = `usage: bench COMMAND [flags]   (bench COMMAND -h lists the flags)

compare  Starling and Dovecot
proxies  Starling and nginx for users with one to three devices; then single commands, and a best case
relay    Starling with mode = "relay" and nginx
folders  Starling, nginx and direct connections for users who idle in many folders
nodes    a node with the embedded store, and three nodes with PostgreSQL
mix      thousands of clients with a mixture of commands
storm    thousands of clients that need the server at the same moment
recovery Starling and nginx after a restart of their backend, and under overload
growth   a proxy's costs in a large cluster, and with users who change their addresses
figures  [SECTION...] measures these sections of docs/internals/performance.md, or all, and writes them there`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		stop()
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	if len(os.Args) < 2 {
		return errors.New(usage)
	}
	command := os.Args[1]
	f := flag.NewFlagSet("bench "+command, flag.ExitOnError)
	imapd := f.String("imapd", "bin/imapd", "`binary` of Starling")
	baseline := f.String("baseline", "", "compare with this earlier `binary` of Starling instead of other servers; implies -n")
	only := f.String("only", "", "take only measurements whose name matches this `regexp` (the names appear during a run); implies -n")
	repeat := f.Int("repeat", 3, "least number of runs; the tables show medians")
	most := f.Int("most", 7, "largest number of runs, if they do not agree")
	dry := f.Bool("n", false, "figures: print the tables, and write no file")
	messages := f.Int("messages", largeSize, "figures: size of the large mailbox; another size implies -n")
	t := f.Duration("t", 500*time.Millisecond, "length of each measurement of throughput")
	clients := f.Int("clients", 10_000, "mix, storm: number of clients")
	users := f.Int("users", 0, fmt.Sprintf("number of users (default: %d for proxies, %d for relay, %d for folders)",
		realisticUsers, relayUsers, folderUsers))
	rate := f.Int("rate", 7040, "mix: commands a second")
	count := f.Int("nodes", 1, "mix: number of nodes; several use PostgreSQL")
	if err := f.Parse(os.Args[2:]); err != nil {
		return err
	}
	plan := func(binary string) ([]section, error) {
		switch command {
		case "compare":
			return []section{{scenes: ownStore(binary)}}, nil
		case "proxies":
			return []section{{scenes: people(binary, cmp.Or(*users, realisticUsers))}, {scenes: proxies(binary)}, {scenes: distance(binary)}}, nil
		case "relay":
			return []section{{scenes: relayMode(binary, cmp.Or(*users, relayUsers))}}, nil
		case "folders":
			return []section{{scenes: folders(binary, cmp.Or(*users, folderUsers))}}, nil
		case "nodes":
			return []section{{scenes: nodes(binary)}, {scenes: deliveries(binary)}}, nil
		case "mix":
			return []section{{scenes: mix(binary, "mix", *clients, *rate, *count, true)}}, nil
		case "storm":
			return []section{{scenes: storm(binary, *clients)}}, nil
		case "recovery":
			return []section{{scenes: recovery(binary)}}, nil
		case "growth":
			return []section{{scenes: growth(binary)}}, nil
		case "figures":
			return choose(sections(binary, *messages), f.Args())
		}
		return nil, errors.New(usage)
	}
	chosen, err := plan(*imapd)
	if err != nil {
		return err
	}
	if *baseline != "" {
		earlier, _ := plan(*baseline) // errors do not depend on the binary
		chosen = besideBaseline(chosen, earlier)
	}
	complete := *only == "" && *baseline == "" && *messages == largeSize
	write := command == "figures" && complete && !*dry

	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	restore, err := dovecot.RaiseInotify(4 * clientLimit)
	if err != nil {
		return err
	}
	defer restore()
	r, err := newRunner(ctx, dir)
	if err != nil {
		return err
	}
	r.repeat = *repeat
	r.most = *most
	r.t = *t
	r.only, err = regexp.Compile(*only)
	if err != nil {
		return err
	}
	about, err := describe(ctx, *imapd)
	if err != nil {
		return err
	}
	all := results{}
	for _, part := range chosen {
		var failed error
		r.results = results{}
		for _, s := range part.scenes {
			if ctx.Err() == nil {
				failed = errors.Join(failed, r.run(ctx, s))
			}
		}
		all.replace(r.results)
		// Each section is written at once, so that an interruption loses little.
		if write && failed == nil && ctx.Err() == nil {
			failed = publish(".", sections(*imapd, largeSize), part.name, about, r.results)
		}
		err = errors.Join(err, failed)
	}
	fmt.Println(about.text())
	scenes := scenesOf(chosen)
	for _, table := range tablesOf(scenes) {
		if text := all.markdown(table, scenes); text != "" {
			fmt.Printf("\n%s:\n\n%s\n", table, text)
		}
	}
	return errors.Join(err, ctx.Err())
}

// choose returns the sections with these names, or all if there is no name.
func choose(all []section, names []string) (chosen []section, err error) {
	if len(names) == 0 {
		return all, nil
	}
	var known []string
	for _, s := range all {
		known = append(known, s.name)
	}
	for _, name := range names {
		i := slices.Index(known, name)
		if i < 0 {
			return nil, fmt.Errorf("unknown section %q: there are %s", name, strings.Join(known, ", "))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}
