"""`make chaos`: seeded faults on real nodes, judged from outside by docs/guarantees.md.

A *round* builds a cluster, disturbs it, repairs it, and judges what was observed meanwhile.

    what happens    clusters, stories, faults, commands, edits
    where           lab, machine, switch, installation
    what is seen    observers, client, stalls, tables, service.sh, timeline
    the verdict     promises, expectations, causes, bounds, excuses
    the campaign    rounds, report, __main__

The verdict is a function of the timeline alone. Of what flip says about itself, that has only the
success of commands.
"""
