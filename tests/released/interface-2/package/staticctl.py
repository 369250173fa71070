"""A subcommand, written against the protocol ``Verb``."""


def add_arguments(parser):
    parser.add_argument("field")


async def run(args, cluster):
    print((await cluster.status())[args.field])
    return 0
