"""Which join token the first machine has after a restart."""

from podwire.cluster.multihost.first.directory import TOKEN_VARIABLE, adopt_token
from podwire.cluster.multihost.link.identity import new_token, read_token


def test_a_replaced_token_stays_replaced_and_a_changed_one_applies(tmp_path, monkeypatch, capsys):
    def start(variable):
        monkeypatch.setenv(TOKEN_VARIABLE, variable)
        adopt_token(tmp_path)
        return read_token(tmp_path), "was replaced" in capsys.readouterr().err

    assert start("a" * 32) == ("a" * 32, False)
    second, third = new_token(tmp_path), new_token(tmp_path)
    assert start("") == (third, False)
    for replaced in ("a" * 32, "a" * 32 + "\n", second):
        assert start(replaced) == (third, True)
    assert start("b" * 32) == ("b" * 32, False)
    assert start("a" * 32) == ("b" * 32, True)
