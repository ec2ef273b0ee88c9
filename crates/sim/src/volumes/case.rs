//! The cases: what has happened to each volume, and in which order the nodes start.

use crate::shape::{MachineConfig, Roles, Shape};

/// The nodes and their volumes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    /// Three combined nodes.
    Combined,
    /// One controller and three brokers.
    OneController,
    /// Three controllers and three brokers.
    Separate,
    /// Three combined nodes with two log directories each. The first has the metadata.
    TwoDirectories,
}

/// How the cluster went down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outage {
    /// One node after the other, the brokers first.
    Stop,
    /// All at once.
    PowerCut,
}

/// What a node finds in the place of a volume. Later ones have more records in the end.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Fate {
    Empty,
    /// A snapshot from while the node ran.
    Old,
    /// Empty at first, and intact after a restart.
    Late,
    Intact,
}

const FATES: [Fate; 4] = [Fate::Intact, Fate::Empty, Fate::Old, Fate::Late];
/// A prime above every count of classes. Its multiples visit each once, and make the first few a varied sample.
const STRIDE: usize = 15_485_863;

/// One way for a cluster to come back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Case {
    /// For each node, the fates of its volumes.
    pub(super) fates: Vec<Vec<Fate>>,
    /// The indexes of the nodes.
    pub(super) order: Vec<usize>,
}

impl Layout {
    /// All layouts.
    pub const ALL: [Self; 4] =
        [Self::Combined, Self::OneController, Self::Separate, Self::TwoDirectories];

    /// The number of combinations of fates and orders.
    #[must_use]
    pub fn cases(self) -> usize {
        let nodes = self.roles().len();
        FATES.len().pow((nodes * self.volumes().len()) as u32) * (1..=nodes).product::<usize>()
    }

    /// The number of cases that differ in more than the ids of nodes with the same role.
    #[must_use]
    pub fn classes(self) -> usize {
        let roles = self.roles();
        let renamings = roles.chunk_by(PartialEq::eq).flat_map(|equal| 1..=equal.len());
        self.cases() / renamings.product::<usize>()
    }

    /// The case with a number below [`Self::cases`]. Each round of [`Self::classes`] numbers has one case of every
    /// class. The ids vary within a round too, because the nodes have led and stopped in a certain order.
    #[must_use]
    pub fn case(self, number: usize) -> Case {
        let (roles, classes) = (self.roles(), self.classes());
        let mut class = number % classes * STRIDE % classes;
        let mut renaming = number / classes + class % 101;
        let digit = |number: &mut usize, base: usize| {
            let digit = *number % base;
            *number /= base;
            digit
        };
        // A bit for each start: whether it is that of a node with another role than the first node.
        let others = roles.iter().filter(|it| **it != roles[0]).count();
        let patterns = (0..1_u32 << roles.len()).filter(|it| it.count_ones() as usize == others);
        let patterns = Vec::from_iter(patterns);
        // As the highest digit, so that consecutive numbers go through all fates before they repeat one.
        let pattern = patterns[class / (classes / patterns.len())];
        let mut waiting: [Vec<_>; 2] =
            (0..roles.len()).partition(|it| roles[*it] == roles[0]).into();
        let mut case = Case { fates: vec![Vec::new(); roles.len()], order: Vec::new() };
        for start in 0..roles.len() {
            let equal = &mut waiting[((pattern >> start) & 1) as usize];
            let node = equal.remove(digit(&mut renaming, equal.len()));
            case.order.push(node);
        }
        let mut by_role = case.order.clone();
        by_role.sort_by_key(|node| roles[*node] != roles[0]);
        for node in by_role {
            let fate = |_| FATES[digit(&mut class, FATES.len())];
            case.fates[node] = self.volumes().iter().map(fate).collect();
        }
        case
    }

    pub(super) fn volumes(self) -> &'static [&'static str] {
        if self == Self::TwoDirectories { &["data", "more"] } else { &["data"] }
    }

    pub(super) fn shape(self) -> Shape {
        let places = (1..).zip(self.roles()).map(|(number, roles)| MachineConfig { number, roles });
        let log_dirs = Vec::from_iter(self.volumes().iter().map(|name| format!("/{name}")));
        let settings = vec![
            ("log.dirs", log_dirs.join(",")),
            ("auto.create.topics.enable", "false".to_owned()),
            // The first round of retention fills the reserve, which takes longer than a whole case.
            ("log.initial.task.delay.ms", "300000".to_owned()),
            ("balance.interval.ms", "600000".to_owned()),
        ];
        Shape { places: places.collect(), sync_ms: 2, settings, ..Shape::of(0) }
    }

    fn roles(self) -> Vec<Roles> {
        match self {
            Self::Combined | Self::TwoDirectories => vec![Roles::Both; 3],
            Self::OneController => [&[Roles::Controller][..], &[Roles::Broker; 3]].concat(),
            Self::Separate => [[Roles::Controller; 3], [Roles::Broker; 3]].concat(),
        }
    }
}

impl Fate {
    fn letter(self) -> char {
        match self {
            Self::Empty => 'E',
            Self::Old => 'O',
            Self::Late => 'L',
            Self::Intact => 'I',
        }
    }
}

impl Case {
    /// Reads a text such as `E,O,I 312`: the initials of the fates on each node, and the ids in the order of their starts.
    ///
    /// # Panics
    /// It has another form.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let (fates, order) = text.split_once(' ').unwrap();
        let fate = |letter| FATES.into_iter().find(|it| it.letter() == letter).unwrap();
        Self {
            fates: fates.split(',').map(|node| node.chars().map(fate).collect()).collect(),
            order: order.bytes().map(|id| usize::from(id - b'1')).collect(),
        }
    }
}

impl std::fmt::Display for Case {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let letters = |node: &Vec<Fate>| String::from_iter(node.iter().map(|it| it.letter()));
        let order = String::from_iter(self.order.iter().map(|index| (index + 1).to_string()));
        write!(out, "{} {order}", Vec::from_iter(self.fates.iter().map(letters)).join(","))
    }
}
