package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Annotations that make exceptions to checkCommandLine.
const (
	// unchecked marks a command whose values come from the sender of a message.
	unchecked = "unchecked"
	// blankArguments marks a command whose arguments may be blank, except for the first.
	blankArguments = "blank-arguments"
	// emptyValue marks a flag whose empty value changes nothing. A value of white space is still wrong.
	emptyValue = "empty-value"
	// explicitFalse marks a switch for which =false differs from leaving it out.
	explicitFalse = "explicit-false"
)

// annotateFlags gives flags of cmd one of the annotations above.
func annotateFlags(cmd *cobra.Command, annotation string, names ...string) {
	for _, name := range names {
		_ = cmd.Flags().SetAnnotation(name, annotation, nil) // fails only without such a flag
	}
}

func hasAnnotation(f *pflag.Flag, annotation string) bool {
	_, ok := f.Annotations[annotation]
	return ok
}

// addCommandLineCheck makes cmd and all commands below it run checkCommandLine. It runs before
// their own checks of arguments, and before cobra checks required flags and groups of flags.
func addCommandLineCheck(cmd *cobra.Command) {
	cmd.Flags().VisitAll(recordValues)
	cmd.PersistentFlags().VisitAll(recordValues)
	for _, sub := range cmd.Commands() {
		addCommandLineCheck(sub)
	}
	checkArgs := cmd.Args
	if checkArgs == nil {
		if cmd.HasSubCommands() { // it does nothing itself, and reports unknown subcommands
			return
		}
		checkArgs = cobra.ArbitraryArgs
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if err := checkCommandLine(cmd, args); err != nil {
			return err
		}
		return checkArgs(cmd, args)
	}
}

// A recordedValue is the value of a flag that takes text. It keeps each text that the flag was given,
// because pflag drops an empty list, and all but the last value of a repeated flag.
type recordedValue struct {
	pflag.Value
	given []string
}

func (v *recordedValue) Set(text string) error {
	v.given = append(v.given, text)
	return v.Value.Set(text)
}

// recordValues gives f a recordedValue if it takes text. Numbers and durations have strict parsers.
func recordValues(f *pflag.Flag) {
	if !strings.HasPrefix(f.Value.Type(), "string") {
		return
	}
	f.Value = &recordedValue{Value: f.Value}
	if f.DefValue == "[]" { // the help omits this default only for pflag's own types
		f.DefValue = ""
	}
}

// checkCommandLine ensures that an empty, false or missing variable of a script does not widen what
// a command does. Afterwards, a switch that is false counts as not given.
func checkCommandLine(cmd *cobra.Command, args []string) error {
	if cmd.Annotations[unchecked] != "" {
		return nil
	}
	for i, arg := range args {
		mayBeBlank := i > 0 && cmd.Annotations[blankArguments] != ""
		if isBlank(arg) && !mayBeBlank {
			return fmt.Errorf("argument %d is empty", i+1)
		}
	}
	var given []*pflag.Flag
	cmd.Flags().Visit(func(f *pflag.Flag) {
		isOff := isSwitch(f) && f.Value.String() == "false"
		if isOff && !hasAnnotation(f, explicitFalse) {
			f.Changed = false
			return
		}
		given = append(given, f)
	})
	for _, f := range given {
		if err := checkValues(cmd, f); err != nil {
			return err
		}
	}
	for _, f := range given {
		needed := neededFlag(f)
		if needed != "" && !cmd.Flags().Changed(needed) {
			return fmt.Errorf("--%s works only with --%s", f.Name, needed)
		}
	}
	return nil
}

// checkValues returns an error if f was given a blank value, or has taken the next flag as its value.
func checkValues(cmd *cobra.Command, f *pflag.Flag) error {
	value, takesText := f.Value.(*recordedValue)
	if !takesText {
		return nil
	}
	for _, text := range value.given {
		switch {
		case text == "" && hasAnnotation(f, emptyValue):
		case isBlank(text):
			return fmt.Errorf("--%s is empty; give it a value, or leave it out", f.Name)
		case isFlagOf(cmd, text): // the shell has dropped an empty variable without quotes
			name, _, _ := strings.Cut(text, "=")
			return fmt.Errorf("--%s needs a value before %s", f.Name, name)
		}
	}
	list, isList := value.Value.(pflag.SliceValue)
	if isList && slices.ContainsFunc(list.GetSlice(), isBlank) {
		return fmt.Errorf("--%s has an empty item", f.Name)
	}
	return nil
}

// isFlagOf reports whether word is a flag of cmd, such as --all, --user=bob or -u, or the -- that
// ends the flags. Other words with a dash, such as -urgent, may be names.
func isFlagOf(cmd *cobra.Command, word string) bool {
	if word == "--" {
		return true
	}
	word, _, _ = strings.Cut(word, "=")
	if name, isLong := strings.CutPrefix(word, "--"); isLong {
		return cmd.Flags().Lookup(name) != nil
	}
	letter, isShort := strings.CutPrefix(word, "-")
	return isShort && len(letter) == 1 && cmd.Flags().ShorthandLookup(letter) != nil
}

// neededFlag returns the name of the flag without which f has no effect, or "". The help of f
// declares it by beginning with "with --NAME: ", so that the help and the check cannot disagree.
func neededFlag(f *pflag.Flag) string {
	rest, isDependent := strings.CutPrefix(f.Usage, "with --")
	name, _, _ := strings.Cut(rest, ": ")
	if !isDependent || strings.Contains(name, " ") { // the command checks a condition on a value
		return ""
	}
	return name
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }

func isSwitch(f *pflag.Flag) bool { return f.Value.Type() == "bool" }

// withPlainSwitches makes the help of flags show a switch as --all instead of --all[=true|false].
func withPlainSwitches(flags *pflag.FlagSet) *pflag.FlagSet {
	flags.VisitAll(func(f *pflag.Flag) {
		if isSwitch(f) {
			f.Value = struct{ pflag.Value }{f.Value} // hides the method IsBoolFlag
		}
	})
	return flags
}
