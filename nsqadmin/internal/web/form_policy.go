package web

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// A policyForm holds the fields of the policy form as the user typed them.
type policyForm struct {
	policy.Selector
	texts map[*policy.Setting]string // only the fields that are not empty

	Exists bool // the selector has a policy, which the form replaces
	Err    string
}

func policyFormOf(values url.Values) *policyForm {
	get := func(name string) string { return cutText(200, strings.TrimSpace(values.Get(name))) }
	f := &policyForm{Selector: policy.Selector{Topic: get("topic"), Channel: get("channel")}, texts: make(map[*policy.Setting]string)}
	for _, s := range policy.Settings {
		switch text := get(s.Key()); {
		case text == "":
		case s.Kind() == policy.Switch: // a checkbox is sent only if it is checked
			f.texts[s] = policy.On
		default:
			f.texts[s] = text
		}
	}
	return f
}

// fields returns the fields that are not empty. policyFormOf restores the form from them.
func (f *policyForm) fields() []field {
	all := []field{{"topic", f.Topic}, {"channel", f.Channel}}
	for _, s := range policy.Settings {
		all = append(all, field{s.Key(), f.texts[s]})
	}
	return slices.DeleteFunc(all, func(one field) bool { return one.Value == "" })
}

// fill sets the form's settings to those of p.
func (f *policyForm) fill(p *policy.Policy) {
	f.texts = make(map[*policy.Setting]string)
	for _, s := range policy.Settings {
		if s.IsSet(p) {
			f.texts[s] = s.Format(p)
		}
	}
}

// parse returns the policy that the form describes, without validating it as a whole. An empty field
// disables its setting.
func (f *policyForm) parse() (policy.Policy, error) {
	p := policy.Policy{Selector: f.Selector}
	for _, s := range policy.Settings {
		if f.texts[s] == "" {
			continue
		}
		if err := s.Parse(&p, f.texts[s]); err != nil {
			if s.IsLimit() {
				err = fmt.Errorf("%w; leave the field empty for no limit", err)
			}
			return p, fmt.Errorf("%w: %w", policy.ErrInvalid, err)
		}
	}
	return p, nil
}

// A policyInput is the control of one setting.
type policyInput struct {
	*policy.Setting
	Text string
}

// Placeholder returns the hint of an empty field: the default if there is one, and otherwise an example.
func (in policyInput) Placeholder() string { return cmp.Or(in.Default, "e.g. "+in.Example) }

// Groups returns the sections of the form.
func (*policyForm) Groups() []*policy.Group { return policy.Groups }

// Inputs returns the controls of a section. For nil, it returns those outside the sections.
func (f *policyForm) Inputs(group *policy.Group) (inputs []policyInput) {
	for _, s := range policy.Settings {
		if s.Group == group {
			inputs = append(inputs, policyInput{s, f.texts[s]})
		}
	}
	return inputs
}

// editPolicy shows the form. Its fields come from the query, and otherwise from the policy that
// applies to the selector now, so that changing one setting keeps the others.
func (p *Pages) editPolicy(r *http.Request, v *clusterinfo.View) (*page, error) {
	if err := backend.Authorize(r, auth.Admin); err != nil {
		return nil, err
	}
	if why := backend.PoliciesUnavailable(v); why != "" {
		return policyRefusal(http.StatusOK, "Policies are not available.", why), nil
	}
	f := policyFormOf(r.URL.Query())
	set := v.Policies().Set
	if old := cmp.Or(set.Get(f.Selector), set.Resolve(f.Topic, f.Channel)); old != nil && f.Topic != "" && len(f.texts) == 0 {
		f.fill(old)
	}
	return f.page(v, ""), nil
}

// page returns the form with the error wrong, if that is not empty.
func (f *policyForm) page(v *clusterinfo.View, wrong string) *page {
	f.Err = wrong
	f.Exists = v.Policies() != nil && v.Policies().Set.Get(f.Selector) != nil
	title := "New policy"
	if f.Exists {
		title = "Edit policy " + f.String()
	}
	return &page{Template: "policy", Title: title, Nav: "policies", Frozen: true, Status: refused(wrong), Data: f}
}

func policyRefusal(status int, text, why string) *page {
	return &page{Template: "error", Title: text, Nav: "policies", Status: status, Frozen: true, Data: &errorPage{Text: text, Do: why}}
}

func (p *Pages) policiesAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	return p.changePolicy(r, p.view(r), r.PostForm.Get("action"), policyFormOf(r.PostForm), r.PostForm.Get("confirmed") != "")
}

// changePolicy sets or deletes the policy of f. Unless the change is confirmed, it returns the preview.
func (p *Pages) changePolicy(r *http.Request, v *clusterinfo.View, verb string, f *policyForm, confirmed bool) (*page, error) {
	if verb != "set" && verb != "delete" {
		return nil, backend.ErrInvalidAction
	}
	if err := backend.Authorize(r, auth.Admin); err != nil {
		return nil, err
	}
	user, _ := auth.UserOf(r)

	refuse := func(status int, why string) *page {
		if verb == "set" {
			return f.page(v, why+" Nothing was changed.")
		}
		return policyRefusal(status, "Policy "+f.String()+" was not deleted.", why)
	}
	if why := backend.PoliciesUnavailable(v); why != "" {
		return refuse(http.StatusConflict, why), nil
	}

	change, err := planPolicyChange(p.src.CurrentPolicies(r.Context(), v), verb, f)
	switch {
	case errors.Is(err, policy.ErrNotFound):
		return refuse(http.StatusNotFound, "There is no such policy."), nil
	case err != nil:
		text := err.Error()
		return refuse(http.StatusConflict, sentence(strings.ToUpper(text[:1])+text[1:])), nil
	case change.Unchanged() && len(backend.Unenforced(v)) == 0: // otherwise a new revision makes the nsqds follow the registry
		return &page{redirect: p.base + "/policies", flash: "Nothing to change: policy " + f.String() + " already has these settings."}, nil
	case !confirmed:
		return p.confirmPolicy(v, change, f, ""), nil
	}
	if seen := r.PostForm.Get("revision"); seen != "" && seen != strconv.FormatUint(change.Revision, 10) {
		return p.confirmPolicy(v, change, f, policyConflictText+" Nothing was changed."), nil
	}

	change.User = user
	outcome, err := p.src.Execute(r, backend.Action{Name: verb + "_policy", Topic: f.Topic, Channel: f.Channel, Policy: change})
	if err != nil {
		return nil, err
	}
	switch result := outcome.Results[0]; {
	case errors.Is(result.Err, clusterinfo.ErrPolicyConflict):
		return refuse(http.StatusConflict, policyConflictText), nil
	case result.Err != nil && !result.Unknown():
		return refuse(http.StatusBadGateway, "The request to nsqlookupd failed: "+sentence(clusterinfo.Cause(result.Err))), nil
	}

	text := "Set policy " + f.String()
	if verb == "delete" {
		text = "Deleted policy " + f.String()
	}
	if outcome.Results[0].Err == nil {
		return &page{redirect: p.base + "/policies", flash: text + "."}, nil
	}
	return p.finish(text, outcome, nil, p.base+"/policies", p.base+"/policies"), nil
}

const policyConflictText = "The policies were changed by someone else in the meantime. Review the change again."

func planPolicyChange(doc *policy.Document, verb string, f *policyForm) (*clusterinfo.PolicyChange, error) {
	if verb == "delete" {
		return clusterinfo.PlanPolicyDelete(doc, f.Selector)
	}
	wanted, err := f.parse()
	if err != nil {
		return nil, err
	}
	return clusterinfo.PlanPolicySet(doc, wanted)
}

// confirmPolicy returns the preview of a change. wrong is the error of a previous attempt, if any.
func (p *Pages) confirmPolicy(v *clusterinfo.View, change *clusterinfo.PolicyChange, f *policyForm, wrong string) *page {
	preview := change.Preview(v)
	c := &confirmation{Title: "Set policy " + f.String() + "?", Button: "Set policy", Danger: preview.Discards(), Err: wrong,
		To: p.base + "/policies", Back: p.base + "/policies", Warnings: preview.Sentences()}

	verb := "set"
	back := url.Values{"edit": {"1"}}
	c.Fields = f.fields()
	for _, one := range c.Fields {
		back.Set(one.Name, one.Value)
	}
	if change.New == nil {
		verb = "delete"
		c.Title = "Delete policy " + f.String() + "?"
		c.Button = "Delete policy"
		c.Danger = true
	} else {
		c.Back += "?" + back.Encode()
		c.Effects = append(c.Effects, "New settings: "+clusterinfo.PolicySettings(change.New))
	}
	c.Fields = append(c.Fields, field{"action", verb}, field{"confirmed", "1"}, field{"revision", strconv.FormatUint(change.Revision, 10)})

	if change.Old != nil {
		c.Effects = append(c.Effects, "Current settings: "+clusterinfo.PolicySettings(change.Old))
	}
	c.Effects = append(c.Effects, "The policy of "+format.Count(preview.Queues, "existing queue")+" changes.")
	c.Effects = append(c.Effects, overlapSentences(change)...)
	if preview.Discards() {
		c.Button += " and discard messages"
	} else {
		c.Effects = append(c.Effects, "No queued message is discarded now.")
	}

	if removed := change.RemovedSettings(); len(removed) > 0 {
		c.Warnings = append(c.Warnings, "This change removes "+format.FullList(removed)+".")
	}
	c.Warnings = append(c.Warnings, change.LostSettings()...)
	c.Warnings = append(c.Warnings, change.DeadLetterWarnings()...)
	if warning := clusterinfo.AttemptsWarning(change.New); warning != "" {
		c.Warnings = append(c.Warnings, warning)
	}

	return &page{Template: "confirm", Title: c.Title, Nav: "policies", Frozen: true, Status: refused(wrong), Data: c}
}

// overlapSentences names the policies that compete with the changed one.
func overlapSentences(change *clusterinfo.PolicyChange) (sentences []string) {
	names := func(policies []policy.Policy) string {
		list := make([]string, len(policies))
		for i, p := range policies {
			list[i] = p.String()
		}
		return format.List(list)
	}
	broader, narrower := change.Overlaps()
	switch {
	case broader == nil:
	case !change.New.Enforces():
		sentences = append(sentences, "Less specific policies apply instead: "+names(broader)+".")
	default:
		sentences = append(sentences, "It overrides "+names(broader)+" in its queues. Their settings are not inherited.")
	}
	if narrower != nil && change.New.Enforces() {
		sentences = append(sentences, "More specific policies take precedence: "+names(narrower)+".")
	}
	return sentences
}
