//! `kalda queue`: share groups as job queues.

mod deliver;
mod failed;
mod lifecycle;
mod show;
mod work;
mod workers;

use super::Command;

pub(super) fn command() -> Command {
    Command::noun("queue", "Runs share groups as job queues.").verbs([
        lifecycle::create_command(),
        show::list_command(),
        show::describe_command(),
        lifecycle::alter_command(),
        lifecycle::pause_command(),
        lifecycle::resume_command(),
        lifecycle::delete_command(),
        failed::list_command(),
        failed::retry_command(),
        failed::drop_command(),
        failed::cancel_command(),
        work::command(),
        deliver::command(),
    ])
}
