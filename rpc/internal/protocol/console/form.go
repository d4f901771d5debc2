package console

import (
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"
)

// An action makes the write that a form asks for, through the API, and returns the page to go to, relative to visit.Base.
// If it sets visit.Notice, the form's page is shown again instead.
type action func(*visit) (next string, err error)

// submit returns the handler of a form. If the action fails, the form's page is shown again with the reason and with
// what the user typed, which the fields of form.tmpl get from [visit.Typed]. The API enforces the role, and
// newHandler refuses forms from other origins.
func submit(do action, page func(*visit) error) func(*visit) error {
	return submitRepeatable(once(do), page)
}

// submitRepeatable is submit for an action that detects a repeated form itself.
func submitRepeatable(do action, page func(*visit) error) func(*visit) error {
	return func(v *visit) error {
		for _, values := range v.r.PostForm {
			if !utf8.ValidString(strings.Join(values, " ")) {
				return badRequest("The form is not valid UTF-8.")
			}
		}
		next, err := do(v)
		if err == nil && v.Notice != nil {
			return page(v)
		}
		if err == nil {
			return v.redirect(v.Base + next)
		}
		return v.refuse(err, page)
	}
}

// refuse shows the page of a form again, with the reason why the form failed.
func (v *visit) refuse(err error, page func(*visit) error) error {
	if hasStatus(err, http.StatusUnauthorized) || page(v) != nil {
		return err
	}
	v.code, v.Refusal = explain(err)
	v.Version = "" // this address cannot be polled
	return nil
}

// field returns a value of the form. A browser sends every line break as CR LF.
func (v *visit) field(name string) string {
	return strings.ReplaceAll(v.r.PostForm.Get(name), "\r\n", "\n")
}

func (v *visit) trimmed(name string) string { return strings.TrimSpace(v.field(name)) }

// lines returns the lines of a field that are not blank, without the spaces around them.
func (v *visit) lines(name string) (all []string) {
	for line := range strings.Lines(v.field(name)) {
		all = append(all, strings.TrimSpace(line))
	}
	return nonEmpty(all)
}

// readNumber sets an optional number from a field. An empty field clears it.
func (v *visit) readNumber(name string, to **float64) error {
	*to = nil
	if v.trimmed(name) == "" {
		return nil
	}
	number, err := strconv.ParseFloat(v.trimmed(name), 64)
	if err != nil {
		return badRequest("%s must be a number such as 0.5, not %.40q.", name, v.field(name))
	}
	*to = &number
	return nil
}

// asField returns what [visit.field] reads if a textarea shows the text and the user leaves it unchanged.
var asField = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x00", "\uFFFD").Replace

// changed reports whether a field differs from what the page showed, which the form has in a hidden field (form.tmpl).
func (v *visit) changed(name string) bool {
	return v.Submitted(name) && v.field(name) != v.field("shown."+name)
}

// Submitted reports whether the page is shown again after a form with this field was refused.
func (v *visit) Submitted(name string) bool { return v.r.PostForm.Has(name) }

// Typed returns what the user put into a field of a refused form, or else initial.
func (v *visit) Typed(name, initial string) string {
	if v.Submitted(name) {
		return v.field(name)
	}
	return initial
}
