package sieve

// A block is a list of commands.
type block []statement

type statement struct {
	line    int
	command command
}

func (b block) run(r *run) {
	for _, s := range b {
		r.line = s.line
		if !r.spend(nodeSteps) {
			return
		}
		s.command(r)
		if r.exit != noExit {
			return
		}
	}
}

func (c *compiler) block(nodes []*node) block {
	var b block
	for len(nodes) > 0 && c.err == nil {
		s := statement{line: nodes[0].line}
		if nodes[0].name == "if" {
			s.command, nodes = c.conditional(nodes)
		} else {
			s.command = c.command(nodes[0])
			nodes = nodes[1:]
		}
		b = append(b, s)
	}
	return b
}

// command compiles any command but if.
func (c *compiler) command(n *node) command {
	c.line = n.line
	var compiled command
	switch n.name {
	case "require":
		c.fail("require must come before all other commands")
	case "elsif", "else":
		c.fail("%s must follow if or elsif", n.name)
	case "foreverypart":
		compiled = c.forEveryPart(n)
	default:
		compiled = compileSimple(c, n, "command", commandDefinitions)
	}
	postponed := c.postponeError()
	if postponed != nil {
		return func(r *run) { r.fail("%s", postponed.Text) }
	}
	return compiled
}

// A branch is an if, an elsif or an else.
type branch struct {
	condition test // nil for else
	block     block
}

// conditional compiles the if at the start of nodes with its elsif and else (RFC 5228 §3.1), and
// returns the nodes after them.
func (c *compiler) conditional(nodes []*node) (command, []*node) {
	count := 1
	for count < len(nodes) && nodes[count].name == "elsif" {
		count++
	}
	if count < len(nodes) && nodes[count].name == "else" {
		count++
	}
	branches := make([]branch, count)
	for i, n := range nodes[:count] {
		hasTest := n.name != "else"
		c.arguments(n, shape{test: hasTest, block: true}).end()
		if hasTest && c.err == nil {
			branches[i].condition = c.test(n.tests[0])
		}
		wasDisabled := c.isDisabled
		c.isDisabled = wasDisabled || branches[i].condition != nil && n.tests[0].name == "false"
		branches[i].block = c.block(n.block)
		c.isDisabled = wasDisabled
	}
	return func(r *run) {
		for _, b := range branches {
			if b.condition == nil || b.condition(r) {
				b.block.run(r)
				return
			}
		}
	}, nodes[count:]
}

func (c *compiler) stop(*arguments) command {
	return func(r *run) { r.exit = exitRun }
}

func (c *compiler) test(n *node) test {
	var compiled test
	switch n.name {
	case "not":
		compiled = c.not(n)
	case "allof":
		compiled = c.testList(n, false)
	case "anyof":
		compiled = c.testList(n, true)
	default:
		compiled = compileSimple(c, n, "test", testDefinitions)
	}
	postponed := c.postponeError()
	if postponed != nil {
		compiled = func(r *run) bool {
			r.fail("%s", postponed.Text)
			return false
		}
	}
	line := n.line
	return func(r *run) bool {
		r.line = line
		return r.spend(nodeSteps) && compiled(r)
	}
}

// constant compiles true and false.
func (c *compiler) constant(a *arguments) test {
	result := a.name == "true"
	return func(*run) bool { return result }
}

func (c *compiler) not(n *node) test {
	c.arguments(n, shape{test: true}).end()
	if c.err != nil {
		return nil
	}
	negated := c.test(n.tests[0])
	return func(r *run) bool { return !negated(r) }
}

// testList compiles allof and anyof. The first test with the decisive result ends them.
func (c *compiler) testList(n *node, decisive bool) test {
	c.arguments(n, shape{testList: true}).end()
	tests := make([]test, 0, len(n.tests))
	for _, child := range n.tests {
		if c.err != nil {
			return nil
		}
		tests = append(tests, c.test(child))
	}
	return func(r *run) bool {
		for _, t := range tests {
			if t(r) == decisive {
				return decisive
			}
		}
		return !decisive
	}
}
