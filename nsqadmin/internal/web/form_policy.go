package web

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/units"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// A policyForm holds the fields of the policy form as the user typed them.
type policyForm struct {
	policy.Selector
	MaxAttempts, DeadLetterTopic, MaxDepth, MaxBytes, Overflow, MaxAge, MaxIdle, Exempt string
	DelayLimit, LossLimit                                                               string

	Exists bool // the selector has a policy, which the form replaces
	Err    string
}

// inputs returns the form's inputs by name, in the order of the page.
func (f *policyForm) inputs() []policyInput {
	return []policyInput{{"topic", &f.Topic}, {"channel", &f.Channel}, {"max_attempts", &f.MaxAttempts}, {"dead_letter_topic", &f.DeadLetterTopic},
		{"max_depth", &f.MaxDepth}, {"max_bytes", &f.MaxBytes}, {"overflow", &f.Overflow}, {"max_age", &f.MaxAge}, {"max_idle", &f.MaxIdle}, {"exempt", &f.Exempt},
		{"delay_limit", &f.DelayLimit}, {"loss_limit", &f.LossLimit}}
}

type policyInput struct {
	name  string
	value *string
}

func policyFormOf(values url.Values) *policyForm {
	f := new(policyForm)
	for _, in := range f.inputs() {
		*in.value = cutText(200, strings.TrimSpace(values.Get(in.name)))
	}
	return f
}

// fill sets the form's settings to those of p.
func (f *policyForm) fill(p *policy.Policy) {
	text := func(isSet bool, value string) string {
		if isSet {
			return value
		}
		return ""
	}
	f.MaxAttempts, f.DeadLetterTopic = text(p.MaxAttempts > 0, strconv.Itoa(p.MaxAttempts)), p.DeadLetterTopic
	f.MaxDepth, f.MaxBytes = text(p.MaxDepth > 0, strconv.FormatInt(p.MaxDepth, 10)), text(p.MaxBytes > 0, units.ExactSize(p.MaxBytes))
	f.Overflow, f.MaxAge, f.Exempt = text(p.Overflow == policy.DropOldest, string(p.Overflow)), text(p.MaxAge > 0, p.MaxAge.String()), text(p.Exempt, "1")
	f.MaxIdle = text(p.MaxIdle > 0, p.MaxIdle.String())
	f.DelayLimit, f.LossLimit = text(p.DelayLimit > 0, p.DelayLimit.String()), text(p.LossLimit != 0, strconv.Itoa(policy.LossPercent(p.LossLimit)))
}

// parse returns the policy that the form describes, without validating it as a whole. An empty field
// disables its setting; zero is an error, because it could be meant as a limit.
func (f *policyForm) parse() (p policy.Policy, err error) {
	p = policy.Policy{Selector: f.Selector, DeadLetterTopic: f.DeadLetterTopic, Overflow: policy.Overflow(f.Overflow), Exempt: f.Exempt != ""}
	attempts, err := positiveField("max-attempts", f.MaxAttempts, 32)
	if err != nil {
		return p, err
	}
	p.MaxAttempts = int(attempts)
	if p.MaxDepth, err = positiveField("max-depth", f.MaxDepth, 64); err != nil {
		return p, err
	}
	if f.MaxBytes != "" {
		if p.MaxBytes, err = units.ParseSize(f.MaxBytes); err != nil {
			return p, fmt.Errorf("%w: max-bytes: %w", policy.ErrInvalid, err)
		}
	}
	if f.MaxIdle != "" && (p.MaxIdle.UnmarshalText([]byte(f.MaxIdle)) != nil || p.MaxIdle == 0) {
		return p, fmt.Errorf("%w: max-idle must be a positive duration such as 7d or empty, not %q", policy.ErrInvalid, f.MaxIdle)
	}
	if f.DelayLimit != "" && (p.DelayLimit.UnmarshalText([]byte(f.DelayLimit)) != nil || p.DelayLimit == 0) {
		return p, fmt.Errorf("%w: delay-limit must be a positive duration such as 6h or empty, not %q", policy.ErrInvalid, f.DelayLimit)
	}
	if f.LossLimit != "" {
		if p.LossLimit, err = policy.ParseLossLimit(f.LossLimit); err != nil {
			return p, err
		}
	}
	if f.MaxAge != "" {
		if err = p.MaxAge.UnmarshalText([]byte(f.MaxAge)); err == nil && p.MaxAge == 0 {
			err = fmt.Errorf("%w: max-age must be at least 1s; leave it empty for no expiry", policy.ErrInvalid)
		}
	}
	return p, err
}

func positiveField(name, text string, bits int) (int64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseInt(text, 10, bits)
	if err != nil || n <= 0 {
		return 0, fmt.Errorf("%w: %s must be a positive whole number or empty, not %q", policy.ErrInvalid, name, text)
	}
	return n, nil
}

// editPolicy shows the form. Its fields come from the query, and otherwise from the policy that
// applies to the selector now, so that changing one setting keeps the others.
func (p *Pages) editPolicy(r *http.Request, v *clusterinfo.View) (*page, error) {
	if _, role := auth.UserOf(r); role < auth.Admin {
		return nil, backend.ErrForbidden
	}
	if why := backend.PoliciesUnavailable(v); why != "" {
		return policyRefusal(http.StatusOK, "Policies are not available.", why), nil
	}
	f := policyFormOf(r.URL.Query())
	set := v.Policies().Set
	if old := cmp.Or(set.Get(f.Selector), set.Resolve(f.Topic, f.Channel)); old != nil && f.Topic != "" && *f == (policyForm{Selector: f.Selector}) {
		f.fill(old)
	}
	return f.page(v, ""), nil
}

// page returns the form with the error wrong, if that is not empty.
func (f *policyForm) page(v *clusterinfo.View, wrong string) *page {
	f.Err, f.Exists = wrong, v.Policies() != nil && v.Policies().Set.Get(f.Selector) != nil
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
	user, role := auth.UserOf(r)
	if role < auth.Admin {
		return nil, backend.ErrForbidden
	}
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
		To: p.base + "/policies", Back: p.base + "/policies", Beware: preview.Sentences()}
	verb, back := "set", url.Values{"edit": {"1"}}
	for _, in := range f.inputs() {
		if *in.value != "" {
			c.Fields = append(c.Fields, field{in.name, *in.value})
			back.Set(in.name, *in.value)
		}
	}
	if change.New == nil {
		verb, c.Title, c.Button, c.Danger = "delete", "Delete policy "+f.String()+"?", "Delete policy", true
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
		c.Beware = append(c.Beware, "This change removes "+format.FullList(removed)+".")
	}
	c.Beware = append(c.Beware, change.LostSettings()...)
	c.Beware = append(c.Beware, change.DeadLetterWarnings()...)
	if warning := clusterinfo.AttemptsWarning(change.New); warning != "" {
		c.Beware = append(c.Beware, warning)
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
