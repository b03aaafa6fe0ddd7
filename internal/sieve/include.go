package sieve

import (
	"errors"
	"slices"
)

const (
	maxIncludeDepth = 10
	maxIncluded     = 255 // different scripts in a run
)

// A scriptName identifies a script that can be included.
type scriptName struct {
	name   string
	global bool
}

// includes has the scripts of a run.
type includes struct {
	main    *Script
	loaded  map[scriptName]*Script // nil for a missing one
	running []scriptName           // the outermost first, without main
}

// include compiles the command of RFC 6609 §3.2.
func (c *compiler) include(a *arguments) command {
	global := a.oneOf("personal", "global").tag == "global"
	once := a.has("once")
	optional := a.has("optional")
	name := a.string("script name")
	if !name.isConstant() {
		c.fail("the name of an included script cannot have a variable")
	}
	if name.written == "" {
		c.fail("the name of the included script is empty")
	}
	describe(c, &c.script.description.Includes, Include{Name: name.written, Global: global, Optional: optional})
	id := scriptName{name: name.written, global: global}

	return func(r *run) {
		script, loadedBefore := r.load(id)
		switch {
		case script == nil && !optional:
			r.fail("the included script %.80q does not exist", id.name)
		case script == nil:
		case once && (loadedBefore || script == r.includes.main):
		case slices.Contains(r.includes.running, id):
			r.fail("the script %.80q includes itself", id.name)
		case len(r.includes.running) == maxIncludeDepth:
			r.fail("scripts are included more than %d levels deep", maxIncludeDepth)
		default:
			r.runIncluded(id, script)
		}
	}
}

// load returns a script, or nil if it is missing or the run has failed.
func (r *run) load(id scriptName) (script *Script, loadedBefore bool) {
	script, loadedBefore = r.includes.loaded[id]
	if loadedBefore {
		return script, true
	}
	if len(r.includes.loaded) == maxIncluded {
		r.fail("more than %d scripts are included", maxIncluded)
	}
	if !r.spend(questionSteps) {
		return nil, false
	}
	script, err := r.mail.Host.Script(id.name, id.global)
	if r.abort(includedError(r.line, id, err)) {
		return nil, false
	}
	if script != nil && !r.allocate(script.memory) {
		return nil, false
	}
	if r.includes.loaded == nil {
		r.includes.loaded = map[scriptName]*Script{}
	}
	r.includes.loaded[id] = script
	return script, false
}

func (r *run) runIncluded(id scriptName, script *Script) {
	if !r.spend(nodeSteps + script.variables) {
		return
	}
	line := r.line
	caller := r.frame
	callers := r.includes.running
	r.frame = newFrame(script)
	r.includes.running = append(callers, id)

	script.commands.run(r)

	r.frame = caller
	r.includes.running = callers
	r.err = includedError(line, id, r.err)
	if r.exit == exitScript {
		r.exit = noExit
	}
}

// includedError turns a fault of an included script into one of the line that includes it. It
// returns other errors unchanged.
func includedError(line int, id scriptName, err error) error {
	if fault, ok := errors.AsType[*Error](err); ok {
		return errorAt(line, "in the included script %.80q, %v", id.name, fault)
	}
	return err
}

// returnCommand compiles the command of RFC 6609 §3.3.
func (c *compiler) returnCommand(*arguments) command {
	return func(r *run) { r.exit = exitScript }
}

// global compiles the command of RFC 6609 §3.4.1.
func (c *compiler) global(a *arguments) command {
	c.need("variables", a.name)
	for _, written := range a.positional(listArgument, "variables").strings {
		name := lower(c.literal(written))
		if !isIdentifier(name) {
			c.fail("%.80q is not a valid name for a variable", name)
		}
		if c.variables[name].kind == localVariable {
			c.fail("the variable %.80q is used before it is declared as global", name)
		}
		c.declare(name, variable{kind: globalVariable, name: name})
	}
	return func(*run) {}
}
