//go:build ruleguard

// Package lint holds the style rules of CONTRIBUTING.md, which make lint runs through gocritic's ruleguard.
// It is in this unpublished module, so that users do not inherit the requirement for the rule language.
//
// The linter's cache does not notice a change to this file. After editing it, run the linter's "cache clean".
package lint

import "github.com/quasilyte/go-ruleguard/dsl"

// changeInHeader rejects a change of state in the header of an if or switch statement.
// A header may declare variables, or assign results of which the last is an error or an ok flag.
func changeInHeader(m dsl.Matcher) {
	const advice = "change of state in a header: move it to a line of its own"
	inHeader := func() bool {
		return m["$$"].Node.Parent().Is("IfStmt") || m["$$"].Node.Parent().Is("SwitchStmt")
	}

	m.Match(`$last = $_`, `$_, $*_, $last = $_`).
		Where(inHeader() && !m["last"].Text.Matches(`(?i)err$|^ok$`)).
		Report(advice)

	m.Match(
		`$_, $*_ = $_, $_, $*_`,
		`$_++`, `$_--`,
		`$_ += $_`, `$_ -= $_`, `$_ *= $_`, `$_ /= $_`, `$_ %= $_`,
		`$_ &= $_`, `$_ |= $_`, `$_ ^= $_`, `$_ &^= $_`, `$_ <<= $_`, `$_ >>= $_`,
	).
		Where(inHeader()).
		Report(advice)
}

// parallelAssignment rejects an assignment of several values, unless it swaps two.
func parallelAssignment(m dsl.Matcher) {
	const advice = "parallel assignment: assign one value per line"

	m.Match(`$a, $b = $x, $y`).
		Where(m["a"].Text != m["y"].Text || m["b"].Text != m["x"].Text).
		Report(advice)

	m.Match(`$_, $_, $_, $*_ = $_, $_, $_, $*_`).
		Report(advice)
}

// mixedCondition rejects a condition whose meaning depends on the precedence of && over ||.
func mixedCondition(m dsl.Matcher) {
	m.Match(`$_ && $_ || $_`, `$_ || $_ && $_`).
		Report("&& inside ||: add parentheses, or name the condition")
}
