package sieve

import "strings"

// systemFlags are the flags with a backslash that a script can set, by their names in lower case.
var systemFlags = map[string]string{
	`\answered`: `\Answered`, `\deleted`: `\Deleted`, `\draft`: `\Draft`, `\flagged`: `\Flagged`,
	`\seen`: `\Seen`,
}

// isAtom reports whether s is an atom of IMAP, as keywords are.
func isAtom(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(c rune) bool {
		return c <= ' ' || c > '~' || strings.ContainsRune(`(){%*"\]`, c)
	})
}

// parseFlags splits texts into flags, and leaves out repeated and invalid ones (RFC 5232 §2).
func parseFlags(texts ...string) []string {
	var flags []string
	seen := map[string]bool{}
	for _, text := range texts {
		for flag := range strings.FieldsSeq(text) {
			name := lower(flag)
			switch {
			case seen[name]:
			case systemFlags[name] != "":
				flags = append(flags, systemFlags[name])
			case isAtom(flag):
				flags = append(flags, flag)
			}
			seen[name] = true
		}
	}
	return flags
}

// parseFlags is the function parseFlags within the budget.
func (r *run) parseFlags(texts ...string) []string {
	const stepsPerByte = 8
	size := 0
	for _, text := range texts {
		size += len(text)
	}
	if size > MaxScriptSize {
		r.fail("the list of flags is too long")
	}
	if !r.spend(size * stepsPerByte) {
		return nil
	}
	return parseFlags(texts...)
}

// changeFlags compiles a command of RFC 5232 §3. change returns the new flags of the variable.
func (c *compiler) changeFlags(a *arguments, change func(r *run, old string, given []string) []string) command {
	target := variable{kind: flagsVariable}
	if len(a.rest) > 1 {
		c.need("variables", "a variable of "+a.name)
		target = a.variable()
	}
	list := a.list("flags")
	return func(r *run) {
		flags := strings.Join(change(r, r.get(target), r.expandAll(list)), " ")
		if len(flags) > maxValue {
			r.fail("the list of flags is too long")
		}
		r.allocate(len(flags))
		r.set(target, flags)
	}
}

func (c *compiler) setFlag(a *arguments) command {
	return c.changeFlags(a, func(r *run, _ string, given []string) []string {
		return r.parseFlags(given...)
	})
}

func (c *compiler) addFlag(a *arguments) command {
	return c.changeFlags(a, func(r *run, old string, given []string) []string {
		return r.parseFlags(append([]string{old}, given...)...)
	})
}

func (c *compiler) removeFlag(a *arguments) command {
	return c.changeFlags(a, func(r *run, old string, given []string) []string {
		removed := map[string]bool{}
		for _, flag := range r.parseFlags(given...) {
			removed[lower(flag)] = true
		}
		var kept []string
		for _, flag := range r.parseFlags(old) {
			if !removed[lower(flag)] {
				kept = append(kept, flag)
			}
		}
		return kept
	})
}

// hasFlag compiles the test of RFC 5232 §4.
func (c *compiler) hasFlag(a *arguments) test {
	m := a.matcher()
	m.splitsKeys = m.kind != matchRegex
	variables := []variable{{kind: flagsVariable}}
	if len(a.rest) > 1 {
		c.need("variables", "a variable of hasflag")
		variables = nil
		for _, name := range a.positional(listArgument, "variables").strings {
			variables = append(variables, c.variable(c.literal(name)))
		}
	}
	a.keys(m)
	return func(r *run) bool {
		var values []value
		for _, v := range variables {
			r.spend(nodeSteps)
			for _, flag := range r.parseFlags(r.get(v)) {
				values = append(values, r.newValue(flag))
			}
		}
		return m.test(r, values)
	}
}
