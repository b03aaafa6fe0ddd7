// Mutate breaks conditions and statements, one at a time, and reports whether the tests of their package notice it.
// It changes no source file, and needs Linux with unshare and ip. See docs/internals/testing.md.
//
//	go run ./scripts/mutate [FLAG]... PACKAGE|FILE...
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

type options struct {
	list      bool
	uncovered bool
	match     *regexp.Regexp
	since     string // a commit
	sample    int
	seed      uint64
	tests     map[string]*regexp.Regexp // by the name of a package; without an entry, all tests run
	budget    time.Duration
	minimum   int // percent
	parallel  int
}

func main() {
	opts := options{match: regexp.MustCompile(""), tests: map[string]*regexp.Regexp{}}
	flag.BoolVar(&opts.list, "list", false, "print the mutants, and run no tests")
	flag.BoolVar(&opts.uncovered, "uncovered", false, "print the mutants that affect no test, and try none")
	flag.TextVar(opts.match, "match", opts.match, "only mutants whose FILE:LINE matches this `regexp`")
	flag.StringVar(&opts.since, "since", "", "only mutants on lines that have changed since this `commit`")
	flag.IntVar(&opts.sample, "sample", 0, "draw this many mutants at random (default: all)")
	flag.Uint64Var(&opts.seed, "seed", 1, "seed of the sample")
	flag.Func("run", "in a package, run only the matching tests: `NAME:REGEXP`; may be repeated", opts.selectTests)
	flag.DurationVar(&opts.budget, "budget", 0, "the tests of one mutant may take this much processor time (default: no limit)")
	flag.IntVar(&opts.minimum, "min", 0, "fail if the tests notice less than this `percentage`")
	flag.IntVar(&opts.parallel, "parallel", runtime.NumCPU(), "try this many mutants at once")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout, opts, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

func (o options) selectTests(argument string) (err error) {
	name, pattern, found := strings.Cut(argument, ":")
	if !found {
		return errors.New("want NAME:REGEXP")
	}
	o.tests[name], err = regexp.Compile(pattern)
	return err
}

func run(ctx context.Context, out io.Writer, opts options, targets []string) error {
	if len(targets) == 0 {
		return errors.New("name at least one package, for example ./internal/frontend")
	}
	packages, err := loadPackages(ctx, targets)
	if err != nil {
		return err
	}
	if opts.since != "" {
		if err := keepChanged(ctx, packages, opts.since); err != nil {
			return err
		}
	}
	chosen := choose(packages, opts)
	r := report{out: out, counts: make(map[kind]score)}
	for _, pkg := range packages {
		if len(chosen[pkg]) == 0 {
			continue
		}
		if opts.list {
			r.list(pkg, chosen[pkg])
			continue
		}
		if err := r.test(ctx, pkg, chosen[pkg], opts); err != nil {
			return err
		}
	}
	if opts.list || opts.uncovered {
		return nil
	}
	return r.summary(opts.minimum)
}

// choose returns the mutants that the options select, in the order of the source. In a sample each
// mutant is equally likely, in small and large packages alike.
func choose(packages []*goPackage, opts options) map[*goPackage][]mutant {
	type candidate struct {
		pkg    *goPackage
		mutant mutant
	}
	var candidates []candidate
	for _, pkg := range packages {
		for _, m := range pkg.mutants {
			if opts.match.MatchString(place(pkg, m)) {
				candidates = append(candidates, candidate{pkg, m})
			}
		}
	}
	drawn := rand.New(rand.NewPCG(opts.seed, 0)).Perm(len(candidates))
	if opts.sample > 0 && opts.sample < len(drawn) {
		drawn = drawn[:opts.sample]
	}
	slices.Sort(drawn)

	chosen := make(map[*goPackage][]mutant)
	for _, i := range drawn {
		c := candidates[i]
		chosen[c.pkg] = append(chosen[c.pkg], c.mutant)
	}
	return chosen
}

// place returns FILE:LINE, with the name of the package's directory.
func place(pkg *goPackage, m mutant) string {
	return fmt.Sprintf("%s/%s:%d", filepath.Base(pkg.Dir), m.file, m.line)
}

// A report prints a line for each mutant, and counts the verdicts.
type report struct {
	out    io.Writer
	counts map[kind]score
}

// A score counts the mutants with each verdict.
type score map[verdict]int

func (s score) caught() int { return s[noticed] + s[timedOut] }
func (s score) total() int  { return s.caught() + s[survived] + s[uncovered] }

func (r report) list(pkg *goPackage, mutants []mutant) {
	for _, m := range mutants {
		fmt.Fprintf(r.out, "%s: %s\n", place(pkg, m), m.change)
	}
}

func (r report) test(ctx context.Context, pkg *goPackage, mutants []mutant, opts options) error {
	// The name is short, because tests put Unix sockets below it.
	dir, err := os.MkdirTemp("", "m")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	// Tests of root run PostgreSQL as another user, who must reach its files.
	if err := os.Chmod(dir, 0o711); err != nil {
		return err
	}
	s, err := newSuite(ctx, pkg, dir, opts.tests[pkg.Name])
	if err != nil {
		return err
	}
	if opts.uncovered {
		mutants = slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool {
			return slices.ContainsFunc(s.tests, func(t test) bool { return t.affected[m.id] })
		})
	}
	for trial := range s.tryAll(ctx, mutants, opts) {
		if ctx.Err() == nil {
			r.add(pkg, trial)
		}
	}
	return ctx.Err()
}

func (r report) add(pkg *goPackage, t trial) {
	m := t.mutant
	if r.counts[m.kind] == nil {
		r.counts[m.kind] = make(score)
	}
	r.counts[m.kind][t.verdict]++
	line := fmt.Sprintf("%-9s %s: %s", t.verdict, place(pkg, m), m.change)
	if t.failed != "" {
		line += " (" + t.failed + ")"
	}
	fmt.Fprintln(r.out, line)
}

// summary prints the score, and returns an error if it is below minimum percent.
func (r report) summary(minimum int) error {
	all := make(score)
	for _, k := range kinds {
		s := r.counts[k]
		if s.total() > 0 {
			fmt.Fprintf(r.out, "%s: %d of %d\n", k, s.caught(), s.total())
		}
		for v, count := range s {
			all[v] += count
		}
	}
	fmt.Fprintf(r.out, "the tests notice %d of %d mutants (%d by a timeout); %d survived, %d uncovered\n",
		all.caught(), all.total(), all[timedOut], all[survived], all[uncovered])
	if 100*all.caught() < minimum*all.total() {
		return fmt.Errorf("the tests notice less than %d %% of the mutants", minimum)
	}
	return nil
}
