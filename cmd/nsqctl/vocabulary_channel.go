package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// acceptChannelSpellings makes a command whose usage line starts with TOPIC and CHANNEL accept
// "orders billing", "orders/billing" and "orders --channel=billing".
//
// If the command defines a flag for the channel, its Args and RunE receive the channel in that flag.
// Otherwise they receive it as the second argument. PreRunE receives the arguments as they were typed.
func acceptChannelSpellings(cmd *cobra.Command) {
	if !takesChannel(cmd) {
		return
	}
	flag := channelFlag(cmd)
	respell := func(args []string) ([]string, error) { return channelToFlag(cmd, flag, args) }
	if flag == nil {
		addChannelFlag(cmd)
		respell = func(args []string) ([]string, error) { return channelToArgument(cmd, args) }
	}
	if flag != nil && cmd.Flags().Lookup("channel") == nil {
		cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
			if name == "channel" {
				name = flag.Name
			}
			return pflag.NormalizedName(name)
		})
	}
	validate := cmd.Args
	run := cmd.RunE
	var respelled []string
	cmd.Args = func(cmd *cobra.Command, args []string) (err error) {
		if respelled, err = respell(args); err != nil {
			return err
		}
		return validate(cmd, respelled)
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return run(cmd, respelled) }
}

// addChannelFlag adds the flag that channelToArgument reads.
func addChannelFlag(cmd *cobra.Command) {
	cmd.Flags().String("channel", "", "`name` of the channel, if the arguments name only its topic")
}

// takesChannel reports whether the first two arguments in the usage line of cmd are a topic and a channel.
func takesChannel(cmd *cobra.Command) bool {
	words := strings.FieldsFunc(cmd.Use, func(r rune) bool { return strings.ContainsRune(" [].", r) })
	return len(words) > 2 && words[1] == "TOPIC" && words[2] == "CHANNEL"
}

// channelFlag returns the flag that names a channel of the TOPIC argument, or nil. --from-channel comes
// first, because the --channel of redrive is its destination.
func channelFlag(cmd *cobra.Command) *pflag.Flag {
	return cmp.Or(cmd.Flags().Lookup("from-channel"), cmd.Flags().Lookup("channel"))
}

// splitChannel returns args with a leading TOPIC/CHANNEL as two arguments. No valid name contains a slash.
// An empty part is an error, because an unset shell variable must not select the whole topic.
func splitChannel(cmd *cobra.Command, args []string) (split []string, found bool, err error) {
	if len(args) == 0 {
		return args, false, nil
	}
	topic, channel, found := strings.Cut(args[0], "/")
	switch {
	case !found:
		return args, false, nil
	case topic == "" || channel == "":
		return nil, true, usageError("usage: "+cmd.UseLine(), "%q lacks a topic or a channel; write TOPIC/CHANNEL", args[0])
	}
	return append([]string{topic, channel}, args[1:]...), true, nil
}

// channelToArgument returns args with the channel as the second argument.
func channelToArgument(cmd *cobra.Command, args []string) ([]string, error) {
	split, slash, err := splitChannel(cmd, args)
	if err != nil {
		return nil, err
	}

	flag := cmd.Flags().Lookup("channel")
	several := strings.HasSuffix(strings.TrimSuffix(cmd.Use, "]"), "CHANNEL...")
	switch {
	case flag.Changed && (slash || (several && len(args) > 1)):
		return nil, channelGivenTwice(flag)
	case flag.Changed && flag.Value.String() == "":
		return nil, usageError("", "--channel is empty")
	case flag.Changed && len(args) == 0:
		return nil, usageError("usage: "+cmd.UseLine(), "TOPIC is missing")
	case flag.Changed:
		return slices.Insert(slices.Clone(args), 1, flag.Value.String()), nil
	case slash && several:
		for i, arg := range split[2:] { // a bare name could be meant as a topic
			channel, ok := strings.CutPrefix(arg, split[0]+"/")
			if !ok || channel == "" {
				return nil, usageError("write each channel as "+split[0]+"/NAME, and run one command per topic",
					"%q is not a channel of topic %s", arg, split[0])
			}
			split[2+i] = channel
		}
	}
	return split, nil
}

// channelToFlag moves the channel, if args name one, into flag, and returns the other arguments.
func channelToFlag(cmd *cobra.Command, flag *pflag.Flag, args []string) ([]string, error) {
	split, _, err := splitChannel(cmd, args)
	switch {
	case err != nil:
		return nil, err
	case len(split) != 2: // the command rejects further arguments
		return args, nil
	case flag.Changed:
		return nil, channelGivenTwice(flag)
	case split[1] == "":
		return nil, usageError("usage: "+cmd.UseLine(), "CHANNEL is empty")
	}
	return split[:1], cmd.Flags().Set(flag.Name, split[1])
}

func channelGivenTwice(flag *pflag.Flag) error {
	return usageError("", "name the channel either in an argument or with --%s, not both", flag.Name)
}
