package main

import "strings"

// manPage builds a page in the man(7) format. Its methods take plain text.
type manPage struct{ strings.Builder }

var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, `"`, `\(dq`, "`", `\(ga`, "~", `\(ti`, "^", `\(ha`)

// roff escapes one line of text.
func roff(line string) string {
	if line = roffEscapes.Replace(line); strings.HasPrefix(line, ".") {
		return `\&` + line
	}
	return line
}

func (p *manPage) section(title string)    { p.WriteString(".SH " + roff(title) + "\n") }
func (p *manPage) subsection(title string) { p.WriteString(".SS " + roff(title) + "\n") }

func (p *manPage) item(term, text string) {
	p.WriteString(".TP\n\\fB" + roff(term) + "\\fR\n" + roff(text) + "\n")
}

// literal writes lines that are not filled.
func (p *manPage) literal(lines ...string) {
	p.WriteString(".PP\n.EX\n")
	for _, line := range lines {
		p.WriteString(roff(line) + "\n")
	}
	p.WriteString(".EE\n")
}

// text writes paragraphs. As in the help, lines that begin with a space are preformatted.
func (p *manPage) text(text string) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		lines := strings.Split(paragraph, "\n")
		if strings.HasPrefix(paragraph, " ") {
			p.literal(lines...)
			continue
		}
		p.WriteString(".PP\n")
		for _, line := range lines {
			p.WriteString(roff(line) + "\n")
		}
	}
}
